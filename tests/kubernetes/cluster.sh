#!/bin/bash
# A Kubernetes of one node for the scenarios, without a container engine: cluster.sh ACTION FOLDER [ARGUMENT...]
#   check      fails with the reason if this machine cannot run it
#   prepare    writes the settings of an empty cluster into the folder
#   serve      runs the cluster until this process is killed
#   wait       returns when pods can run
#   load TAR   gives the node an image
#   run CMD    runs a command in the node's network, with its KUBECONFIG
#   resolve CMD  the same, with the cluster's DNS
#   ctr ...    runs containerd's client on the node
#   clean      removes the cgroups and the volumes that it has left
# The programs come from `cargo xtask test-kubernetes`. The cluster has namespaces of its own for network, mounts, processes and
# cgroups, its network has no way out, and it changes no setting of the machine. CoreDNS caches for 30 seconds, as by default.
set -euo pipefail
self=$(realpath "$0") action=$1 state=$(realpath --canonicalize-missing "$2")
shift 2
node=10.244.0.1 pods=10.244.0.0/16 services=10.96.0.0/16
export PATH=$PATH:/usr/sbin:/sbin KUBECONFIG=$state/kubeconfig KUBECACHEDIR=$state/cache
export HELM_CACHE_HOME=$state/helm HELM_CONFIG_HOME=$state/helm HELM_DATA_HOME=$state/helm
unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY HELM_KUBECONTEXT

fail() { echo "$*" >&2; exit 1; }

# Repeats a command until it succeeds.
patiently() {
    local end=$((SECONDS + 180))
    until "$@" > /dev/null 2>&1; do
        [ $SECONDS -lt $end ] || fail "waited in vain for '$*'; see $state/log"
        sleep 0.5
    done
}

# Prints the process that holds the namespaces, if it still runs.
holder() {
    local pid
    pid=$(cat "$state/pid" 2> /dev/null) && grep -qsaF "$state" "/proc/$pid/cmdline" && echo "$pid"
}

# Prints the folder of Debian's unpacked packages. runc executes itself again, so these run without their scripts.
unpacked() {
    local script
    script=$(command -v containerd-shim-runc-v2) || fail "containerd, which needs Debian"
    echo "$(dirname "$script")/unpacked"
}

check() {
    [ "$(id -u)" = 0 ] || fail "root"
    command -v kubelet > /dev/null || fail "Kubernetes, which needs micromamba"
    "$(unpacked)/usr/sbin/runc" --version > /dev/null 2>&1 || fail "the libraries of runc"
    [ -w /sys/fs/cgroup/memory/cgroup.procs ] || fail "writable cgroups of version 1"
    grep -qw overlay /proc/filesystems || fail "overlay file systems"
    [ "$(stat --file-system --format=%T "$(dirname "$self")")" != overlayfs ] || fail "a folder that is not on an overlay"
    unshare --net --mount --cgroup --pid --fork sh -ec 'ip link add name pods type bridge; ip link add name one type veth peer name two
        nft add table t; test -e /proc/sys/net/bridge/bridge-nf-call-iptables' 2> /dev/null ||
        fail "namespaces with bridges and nftables"
}

# The image that holds a pod's namespaces.
write_sandbox_image() {
    install -D "$(unpacked)/bin/busybox" image/layer/sleep
    tar -C image/layer -cf image/layer.tar sleep
    cat > image/config.json <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Cmd": ["/sleep", "2147483647"], "User": "65535"},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum < image/layer.tar | cut -d' ' -f1)"]}}
END
    echo '[{"Config": "config.json", "RepoTags": ["sandbox:local"], "Layers": ["layer.tar"]}]' > image/manifest.json
    tar -C image -cf sandbox.tar manifest.json config.json layer.tar
}

write_settings() {
    openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN=kubernetes -keyout key.pem -out cert.pem \
        -addext "subjectAltName=IP:127.0.0.1,IP:$node,IP:10.96.0.1,DNS:kubernetes.default.svc" 2> /dev/null
    openssl rand -hex 16 > token
    echo "$(cat token),admin,admin,system:masters" > tokens.csv
    cat > Corefile <<END
cluster.local {
    bind $node
    errors
    kubernetes {
        kubeconfig $KUBECONFIG local
        ttl 30
    }
    cache 30
    loadbalance
}
. {
    bind $node
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END
    printf 'search default.svc.cluster.local svc.cluster.local cluster.local\nnameserver %s\noptions ndots:5\n' $node > resolv.conf
    cat > kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: local, cluster: {server: "https://127.0.0.1:6443", certificate-authority: $state/cert.pem}}]
users: [{name: admin, user: {token: "$(cat token)"}}]
contexts: [{name: local, context: {cluster: local, user: admin}}]
current-context: local
END
    chmod 600 kubeconfig
    cat > containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "sandbox:local"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "$(unpacked)/usr/lib/cni", conf_dir = "$state/cni"}
END
    # A pod that comes again gets another address, as in most clusters.
    cat > cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "ranges": [[{"subnet": "$pods", "gateway": "$node"}]]}}]}
END
    cat > kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
address: $node
clusterDNS: [$node]
clusterDomain: cluster.local
resolvConf: ""
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
volumePluginDir: /var/lib/kubelet/volume-plugins
cgroupDriver: cgroupfs
failSwapOn: false
failCgroupV1: false
makeIPTablesUtilChains: false
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
protectKernelDefaults: true
END
    cat > kube-proxy.yaml <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: $KUBECONFIG}
mode: nftables
clusterCIDR: $pods
oomScoreAdj: 0
conntrack: {maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
END
}

# Moves this process into a new cgroup below its own, in each hierarchy, and notes them for 'clean'.
enter_cgroups() {
    local name=kube-$$ controllers path folder
    while IFS=: read -r _ controllers path; do
        folder=/sys/fs/cgroup/${controllers#name=}
        [ -n "$controllers" ] || [ ! -d /sys/fs/cgroup/unified ] || folder=/sys/fs/cgroup/unified
        [ -e "$folder/cgroup.procs" ] || continue
        folder=$folder${path%/}/$name
        mkdir "$folder"
        echo "$folder" >> "$state/cgroups"
        if [ "$controllers" = cpuset ]; then for file in cpus mems; do cat "$folder/../cpuset.$file" > "$folder/cpuset.$file"; done; fi
        # Its eight programs weigh as much as they would without the cgroup, and not as one.
        [ ! -e "$folder/cpu.shares" ] || echo 8192 > "$folder/cpu.shares"
        echo $$ > "$folder/cgroup.procs"
    done <<< "$(cat /proc/self/cgroup)"
}

# The first process of the new namespaces. When it ends, the kernel ends all others, and mounts and network go with them.
be_the_node() {
    cd "$state"
    echo "$1" > pid
    hostname node
    local cgroups folder type options setting file
    cgroups=$(awk '$3 ~ /^cgroup/ {print $2, $3, $4}' /proc/mounts)
    umount --recursive --lazy /sys
    mount -t sysfs -o ro sysfs /sys
    mount -t tmpfs tmpfs /sys/fs/cgroup
    while read -r folder type options; do mkdir -p "$folder" && mount -t "$type" -o "$options" cgroup "$folder"; done <<< "$cgroups"
    for folder in /proc/sys/{kernel,vm,fs}; do mount --bind -o ro "$folder" "$folder"; done
    # The kubelet insists on these values. It sees them in files of ours, and the kernel keeps its own.
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        file=lib/$(basename "${setting%=*}")
        echo "${setting#*=}" > "$file"
        mount --bind "$file" "/proc/sys/${setting%=*}"
    done
    mount --bind /dev/null /dev/kmsg
    mount --bind resolv.conf /etc/resolv.conf
    mount --bind lib /var/lib
    mount --bind log /var/log
    mount -t tmpfs tmpfs /run
    # Shared among the node and its containers only: unshare has cut the ties to the machine's mounts.
    mount --make-rshared /

    ip link set lo up
    ip link add pods address 02:00:00:00:00:01 type bridge
    ip address add $node/16 dev pods
    ip link set pods up
    ip route add $services dev pods
    # These two belong to the network namespace.
    echo 1 > /proc/sys/net/ipv4/ip_forward
    echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables

    start() { "$@" > "log/$1.log" 2>&1 & }
    PATH=$(unpacked)/usr/bin:$(unpacked)/usr/sbin:$PATH start containerd --config containerd.toml
    start etcd --data-dir lib/etcd --unsafe-no-fsync --log-level warn
    start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $node --service-cluster-ip-range $services \
        --tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv --authorization-mode RBAC \
        --service-account-issuer https://kubernetes.default.svc --service-account-key-file cert.pem \
        --service-account-signing-key-file key.pem --kubelet-preferred-address-types InternalIP
    patiently kubectl get --raw /readyz
    start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file cert.pem \
        --service-account-private-key-file key.pem --flex-volume-plugin-dir /var/lib/kubelet/volume-plugins
    start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
    start kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip $node
    start kube-proxy --config kube-proxy.yaml
    start coredns -conf Corefile
    wait
}

# A default class with local volumes: unlike hostPath they obey fsGroup, as the disks of a cloud do.
volumes() {
    echo '{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer,
        metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}'
    for number in $(seq 160); do
        mkdir -p "$state/volumes/local-$number"
        echo "---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: local-$number}, spec: {storageClassName: local, capacity: {storage: 100Gi},
    accessModes: [ReadWriteOnce], local: {path: $state/volumes/local-$number},
    nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}"
    done
}

is_removed() { [ ! -d "$1" ] || find "$1" -depth -type d -exec rmdir {} +; }

clean() {
    ! holder > /dev/null || fail "the cluster in $state is running"
    [ ! -e "$state/cgroups" ] || while read -r folder; do patiently is_removed "$folder"; done < "$state/cgroups"
    rm -rf "${state:?}"/{pid,cgroups,lib,volumes}
}

case $action in
    check) check ;;
    prepare)
        reason=$(check 2>&1) || fail "a cluster on this machine needs $reason"
        clean
        rm -rf "$state"
        mkdir -p "$state"/{lib,log,cni}
        cd "$state"
        write_settings
        write_sandbox_image ;;
    serve)
        enter_cgroups
        exec unshare --net --mount --uts --ipc --cgroup --pid --mount-proc --kill-child "$self" node "$state" $$ ;;
    node)
        [ $$ = 1 ] || fail "only 'serve' calls this"
        be_the_node "$1" ;;
    wait)
        patiently "$self" run "$state" kubectl wait --for condition=Ready node/node --timeout 5s
        "$self" load "$state" "$state/sandbox.tar"
        { echo ---; volumes; } | "$self" run "$state" kubectl create --filename - ;;
    load) "$self" ctr "$state" images import - < "$1" ;;
    run)
        pid=$(holder) || fail "the cluster does not run"
        exec nsenter --net="/proc/$pid/ns/net" "$@" ;;
    resolve)
        exec "$self" run "$state" unshare --mount "$self" with-dns "$state" "$@" ;;
    with-dns)
        [ "$(readlink /proc/self/ns/mnt)" != "$(readlink /proc/$PPID/ns/mnt)" ] || fail "only 'resolve' calls this"
        mount --bind "$state/resolv.conf" /etc/resolv.conf
        exec "$@" ;;
    ctr)
        pid=$(holder) || fail "the cluster does not run"
        exec nsenter --mount="/proc/$pid/ns/mnt" --pid="/proc/$pid/ns/pid_for_children" ctr --namespace k8s.io "$@" ;;
    clean) clean ;;
    *) fail "unknown action $action" ;;
esac
