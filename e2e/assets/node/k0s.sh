# Starts a k0s controller with its kubelet, for init.sh. The cluster's CAs and etcd's members are
# given, so no controller has to join another.
extra_flag=$(sed -n 's/^CONTROLLER_MANAGER_FLAG=/--kube-controller-manager-extra-args=--/p' /etc/kairos-release)
[ -e /var/lib/k0s/pki ] || cp -R /etc/k0s/pki /var/lib/k0s/
supervise k0s controller --enable-worker --iptables-mode nft \
    --disable-components konnectivity-server,metrics-server ${extra_flag:+"$extra_flag"} &
