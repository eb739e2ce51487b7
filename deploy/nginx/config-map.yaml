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
      # No upload becomes a page or a script in a browser.
      types {}
      root /usr/share/nginx/html;
      auth_basic_user_file /tmp/users;
      server {
        listen 8080;
        include /etc/kairos-operator-nginx/read.conf;
        if ($request_method = PUT) { set $realm off; }
        location / {
          auth_request /.upload;
          dav_methods PUT;
          create_full_put_path on;
          dav_access user:rw group:r all:r;
          error_page 401 @password;
          error_page 403 @exporters;
          error_page 500 @controller;
        }
        location = /.upload {
          internal;
          if ($request_method != PUT) { return 204; }
          proxy_method DELETE;
          proxy_pass_request_body off;
          proxy_pass_request_headers off;
          proxy_set_header Content-Length "";
          proxy_set_header X-Client $remote_addr;
          proxy_pass http://unix:/tmp/upload.sock:$request_uri;
        }
        location @exporters {
          default_type text/plain;
          return 403 "Only a running exporter of an OSArtifact may upload.\n";
        }
        location @controller {
          default_type text/plain;
          return 500 "The upload has failed. Check this server's log, its volume, and its variable OPERATOR_NAMESPACE.\n";
        }
      }
      # Runs before each upload. It asks the artifact-controller whether the client is an exporter, and
      # then removes the mark of the old file, so that the new file is private until its own mark arrives.
      server {
        listen unix:/tmp/upload.sock;
        access_log off;
        include /tmp/cluster.conf;
        location / {
          auth_request /.exporter;
          rewrite ^ $uri.public break;
          try_files $uri @unmarked;
          dav_methods DELETE;
        }
        location @unmarked {
          return 204;
        }
        location = /.exporter {
          internal;
          proxy_pass http://$controller:8081/exporters/$http_x_client;
        }
      }
      # For machines outside of the cluster, which may only read.
      server {
        listen 8081;
        include /etc/kairos-operator-nginx/read.conf;
      }
    }
  read.conf: |
    # FILE needs the password, unless it can contain no secret, so that its build has written FILE.public.
    set $realm Kairos;
    if (-f $request_filename.public) { set $realm off; }
    if (-d $request_filename) { set $realm off; }
    auth_basic $realm;
    autoindex on;
    error_page 401 @password;
    location @password {
      default_type text/plain;
      return 401 "This file is missing, or has no FILE.public and may contain a secret. Log in as kairos, with the password from: kubectl exec deployment/kairos-operator-nginx -- cat /usr/share/nginx/html/.password\n";
    }
    location ~ /\. {
      deny all;
    }
