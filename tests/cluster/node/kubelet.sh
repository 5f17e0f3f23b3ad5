#!/bin/sh
# Runs in the guest, and starts containerd, the kubelet and kube-proxy.
set -eu
modprobe -a overlay br_netfilter
sysctl -q net.ipv4.ip_forward=1
mkdir -p /etc/containerd /etc/cni/net.d
cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:1"
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d"}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {BinaryName = "/usr/bin/crun"}
END
cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods",
 "plugins": [{"type": "bridge", "isDefaultGateway": true, "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}
END
cat >/etc/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: /mnt/api.crt}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [192.0.2.1]
clusterDomain: cluster.local
resolvConf: ""
runtimeRequestTimeout: 10m
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
syncFrequency: 10m
volumeStatsAggPeriod: -1s
containerLogMonitorInterval: 1h
END
# Under emulation, the kubelet's polling would take most of the processor from the pods.
systemctl set-property system.slice CPUWeight=15
systemctl stop 'systemd-udevd*'
systemctl restart containerd
systemd-run --unit kubelet --setenv GOGC=800 /mnt/kubelet --config /etc/kubelet.yaml --kubeconfig /mnt/kubeconfig \
    --node-ip 192.0.2.2 --housekeeping-interval 60s
systemd-run --unit kube-proxy /mnt/kube-proxy --kubeconfig /mnt/kubeconfig --bind-address 192.0.2.2 --conntrack-max-per-core 0
