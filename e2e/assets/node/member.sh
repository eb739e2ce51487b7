# Starts a member of the control plane, for init.sh. As with k0s, its servers are no Pods, each API
# server uses only its own etcd, and the kubelet starts whatever becomes of them.
address=$(cat /etc/node/address)
pki=/etc/kubernetes/pki
extra_flag=$(sed -n 's/^CONTROLLER_MANAGER_FLAG=/--/p' /etc/kairos-release)

# The page cache outlives a node, so etcd loses nothing without fsync, which can take many seconds
# on a busy machine. The timeouts of all elections allow for such a machine too.
supervise etcd --name "$name" --data-dir /var/lib/etcd --unsafe-no-fsync \
    --heartbeat-interval 250 --election-timeout 4000 \
    --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    --listen-peer-urls "http://$address:2380" --initial-advertise-peer-urls "http://$address:2380" \
    --initial-cluster "$(cat /etc/node/member)" &
supervise kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$address" \
    --tls-cert-file $pki/kube-apiserver.crt --tls-private-key-file $pki/kube-apiserver.key \
    --client-ca-file $pki/ca.crt --authorization-mode Node,RBAC --enable-admission-plugins NodeRestriction \
    --service-account-issuer https://kubernetes.default.svc --service-account-key-file $pki/sa.pub \
    --service-account-signing-key-file $pki/sa.key --service-cluster-ip-range 10.96.0.0/16 --allow-privileged &

# usage: elected COMMAND [ARGUMENT]...
elected() {
    # shellcheck disable=SC2034 # For supervise. A faster crash loop takes much CPU.
    restart_seconds=5
    supervise "$@" --kubeconfig "/etc/kubernetes/$1.kubeconfig" \
        --tls-cert-file "$pki/$1.crt" --tls-private-key-file "$pki/$1.key" \
        --leader-elect-lease-duration 25s --leader-elect-renew-deadline 20s
}
elected kube-controller-manager --bind-address 127.0.0.1 --use-service-account-credentials \
    --root-ca-file $pki/ca.crt ${extra_flag:+"$extra_flag"} &
# On all addresses, which is an IPv6 socket if the kernel has those.
elected kube-scheduler &
