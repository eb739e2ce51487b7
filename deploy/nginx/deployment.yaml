apiVersion: apps/v1
kind: Deployment
metadata:
  name: kairos-operator-nginx
  labels:
    app.kubernetes.io/name: kairos-operator-nginx
spec:
  replicas: 1
  # Only one node at a time can mount the volume.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: kairos-operator-nginx
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kairos-operator-nginx
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 101
        runAsGroup: 101
        fsGroup: 101
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: nginx
        image: nginxinc/nginx-unprivileged:1.29-alpine
        # The kubelet does not apply fsGroup to hostPath and some NFS volumes.
        command:
        - sh
        - -c
        - |
          if ! test -w /usr/share/nginx/html; then
            echo "user 101 cannot write to the volume; on its host, run chown 101:101 DIRECTORY" >&2
            exit 1
          fi
          password=/usr/share/nginx/html/.password
          test -s $password || (umask 077; head -c 18 /dev/urandom | base64 | tr +/ ab > $password)
          test -s $password || exit 1
          echo "kairos:{PLAIN}$(cat $password)" > /tmp/users
          # nginx reads neither the name server nor the cluster's domain from this file.
          while read -r key values; do
            for value in $values; do
              case $key:$value in
              nameserver:*:*) servers="$servers [$value]" ;;
              nameserver:*) servers="$servers $value" ;;
              search:svc.*) domain=$value ;;
              esac
            done
          done < /etc/resolv.conf
          echo "resolver $servers; set \$controller artifact-controller.$OPERATOR_NAMESPACE.${domain:-svc.cluster.local};" > /tmp/cluster.conf
          rm -f /tmp/upload.sock
          exec nginx -c /etc/kairos-operator-nginx/nginx.conf -g 'daemon off;'
        env:
        # The namespace of the artifact-controller, which says who may upload.
        - name: OPERATOR_NAMESPACE
          value: kairos-operator
        terminationMessagePolicy: FallbackToLogsOnError
        ports:
        - name: http
          containerPort: 8080
        - name: read
          containerPort: 8081
        readinessProbe:
          tcpSocket:
            port: http
          periodSeconds: 5
        resources:
          requests:
            cpu: 10m
            memory: 16Mi
          limits:
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
        volumeMounts:
        - name: files
          mountPath: /usr/share/nginx/html
        - name: config
          mountPath: /etc/kairos-operator-nginx
          readOnly: true
        - name: temporary
          mountPath: /tmp
      volumes:
      - name: files
        persistentVolumeClaim:
          claimName: kairos-operator-nginx
      - name: config
        configMap:
          name: kairos-operator-nginx
      - name: temporary
        emptyDir: {}
