apiVersion: v1
kind: ConfigMap
metadata:
  name: kairos-operator-nginx
  labels:
    app.kubernetes.io/name: kairos-operator-nginx
data:
  nginx.conf: |
    worker_processes auto;
    pid /tmp/nginx.pid;
    error_log /dev/stderr warn;
    events {
      worker_connections 1024;
    }
    http {
      access_log /dev/stdout;
      default_type application/octet-stream;
      sendfile on;
      # nginx writes only to /tmp and to the volume. The rest of the container is read-only.
      proxy_temp_path /tmp/proxy;
      fastcgi_temp_path /tmp/fastcgi;
      uwsgi_temp_path /tmp/uwsgi;
      scgi_temp_path /tmp/scgi;
      # Uploads are renamed when they are complete, so no file is ever incomplete. This directory must
      # be on the same file system.
      client_body_temp_path /usr/share/nginx/html/.uploads;
      client_max_body_size 0;
      server {
        listen 8080;
        root /usr/share/nginx/html;
        location / {
          autoindex on;
          dav_methods PUT;
          create_full_put_path on;
          dav_access user:rw group:r all:r;
        }
        location ~ /\. {
          deny all;
        }
      }
      # For machines outside of the cluster, which may only read.
      server {
        listen 8081;
        root /usr/share/nginx/html;
        autoindex on;
        location ~ /\. {
          deny all;
        }
      }
    }
