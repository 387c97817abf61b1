# A failover IP for the Kubernetes API. Copy this to /etc/kubernetes/manifests/ on the first control plane node, and the key to
# /etc/standfast/authkey. A static pod needs no API server, so the address is there before `kubeadm init` asks for it.
# docs/containers.md says how to add the other nodes.
apiVersion: v1
kind: Pod
metadata:
  name: standfast
  namespace: kube-system
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  terminationGracePeriodSeconds: 120
  containers:
    - name: standfast
      image: localhost/standfast # from ./run image; load it on each node
      imagePullPolicy: Never
      env:
        # List only nodes that have joined Kubernetes. With one vote of three, the first pod would never serve.
        - { name: STANDFAST_NODES, value: "10.0.0.1" }
        - { name: STANDFAST_VIP, value: 10.0.0.100/24 }
        - { name: STANDFAST_CHECK, value: "127.0.0.1:6443" }
      securityContext:
        capabilities:
          add: [NET_ADMIN, NET_RAW]
      readinessProbe:
        exec:
          command: [standfast, container, --health]
        periodSeconds: 30
        timeoutSeconds: 10
      volumeMounts:
        - { name: state, mountPath: /var/lib/standfast }
        - { name: key, mountPath: /run/secrets/authkey, readOnly: true }
  volumes:
    - name: state
      hostPath: { path: /var/lib/standfast, type: DirectoryOrCreate }
    - name: key
      hostPath: { path: /etc/standfast/authkey, type: File }
