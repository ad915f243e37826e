# One gateway on each labelled node. Needs Kubernetes 1.29 or later, for sidecar containers.
#
# Containers start in the order of this file, and stop in the reverse order. strongSwan is therefore listed as a
# sidecar: it must still run while gossipsa drains the gateway.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: gateway
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: gossipsa
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
  # Time for a new pod to receive its copies of clients before the next pod is drained.
  minReadySeconds: 30
  template:
    metadata:
      labels:
        app.kubernetes.io/name: gossipsa
      annotations:
        kubectl.kubernetes.io/default-container: gossipsa
    spec:
      nodeSelector:
        gossipsa/gateway: "true"
      hostNetwork: true
      # gossipsa watches charon's process, to tell a restart from a broken connection, and slow from hung.
      shareProcessNamespace: true
      automountServiceAccountToken: false
      priorityClassName: gossipsa-gateway
      terminationGracePeriodSeconds: 120

      initContainers:
        # Keeps the node's other users away from the HA link, until the node reboots.
        - name: ha-guard
          image: gossipsa
          args: [ha-guard, attach]
          securityContext:
            allowPrivilegeEscalation: true # Kubernetes refuses false together with SYS_ADMIN.
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [SYS_ADMIN, NET_ADMIN]}
          volumeMounts:
            - {name: run, mountPath: /run}
            - {name: cgroup, mountPath: /sys/fs/cgroup, readOnly: true}

        # Writes the settings of gossipsa and charon, and enrols the node the first time.
        - name: enrol
          image: gossipsa
          command: [sh, -efc]
          args:
            - |
              line=$(awk -v node="$NODE_NAME" '$1 == node' /etc/gateway/nodes.conf)
              [ -n "$line" ] || { echo "nodes.conf has no line for the node $NODE_NAME. Add one." >&2; exit 78; }
              cat /etc/gateway/gossipsa.toml > /etc/gossipsa/gossipsa.toml
              exec gossipsa enrol /etc/enrolment/key --no-start --listen "$NODE_IP" --name $line
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: run, mountPath: /run, readOnly: true}
            - {name: enrolment, mountPath: /etc/enrolment, readOnly: true}
            - {name: settings, mountPath: /etc/gateway, readOnly: true}
            - {name: settings, mountPath: /etc/strongswan.conf, subPath: strongswan.conf, readOnly: true}
            - {name: settings, mountPath: /etc/swanctl, readOnly: true}
            - {name: charon-settings, mountPath: /etc/strongswan.d}
            - {name: identity, mountPath: /etc/gossipsa}
            - {name: state, mountPath: /var/lib/gossipsa}

        # Keeps the HA socket bound, with charon's messages queued, while the container gossipsa restarts.
        - name: ha-socket
          image: gossipsa
          restartPolicy: Always
          args: [ha-guard, keep, /run/ha]
          startupProbe:
            exec:
              command: [test, -S, /run/ha/keeper.sock]
            periodSeconds: 1
            failureThreshold: 60
          resources:
            requests: {cpu: 1m, memory: 32Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: run, mountPath: /run}

        - name: strongswan
          image: gossipsa-strongswan
          restartPolicy: Always
          resources:
            requests: {cpu: 250m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_ADMIN, NET_BIND_SERVICE]}
          volumeMounts:
            - {name: run, mountPath: /run}
            - {name: settings, mountPath: /etc/strongswan.conf, subPath: strongswan.conf, readOnly: true}
            - {name: charon-settings, mountPath: /etc/strongswan.d, readOnly: true}
            - {name: plugin-secrets, mountPath: /etc/strongswan.secrets, readOnly: true}
            - {name: swanctl, mountPath: /etc/swanctl, readOnly: true}

      containers:
        - name: gossipsa
          image: gossipsa
          args: [run, --share-ha-socket, /run/ha]
          lifecycle:
            preStop:
              exec:
                command: [gossipsa, drain, --wait, --until-restart]
          # A rolling update waits for this. It is not a readiness probe: it also fails when the other gateways
          # are down, and an update replaces all pods that are not ready at once.
          startupProbe:
            exec:
              command: [gossipsa, status, --ready]
            periodSeconds: 15
            timeoutSeconds: 60
            failureThreshold: 1000000
          livenessProbe:
            exec:
              command: [gossipsa, metrics]
            periodSeconds: 20
            timeoutSeconds: 15
          # Set no CPU limit: a throttled gateway answers late, and is declared dead.
          resources:
            requests: {cpu: 250m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, IPC_LOCK]}
          volumeMounts:
            - {name: run, mountPath: /run}
            - {name: tmp, mountPath: /tmp}
            - {name: cgroup, mountPath: /sys/fs/cgroup, readOnly: true}
            - {name: settings, mountPath: /etc/strongswan.conf, subPath: strongswan.conf, readOnly: true}
            - {name: settings, mountPath: /etc/swanctl, readOnly: true}
            - {name: charon-settings, mountPath: /etc/strongswan.d, readOnly: true}
            - {name: plugin-secrets, mountPath: /etc/strongswan.secrets, readOnly: true}
            - {name: identity, mountPath: /etc/gossipsa}
            - {name: state, mountPath: /var/lib/gossipsa}

      volumes:
        - name: run
          emptyDir: {medium: Memory}
        - name: tmp
          emptyDir: {medium: Memory}
        - name: charon-settings
          emptyDir: {}
        - name: cgroup
          hostPath: {path: /sys/fs/cgroup, type: Directory}
        # The gateway's key and mesh identity must outlive the pod.
        - name: identity
          hostPath: {path: /var/lib/gossipsa-pod/identity, type: DirectoryOrCreate}
        - name: state
          hostPath: {path: /var/lib/gossipsa-pod/state, type: DirectoryOrCreate}
        - name: settings
          configMap: {name: gateway}
        - name: enrolment
          secret: {secretName: enrolment, defaultMode: 256}
        # gossipsa needs the RADIUS secret too, for the accounting of clients that have moved.
        - name: plugin-secrets
          secret: {secretName: plugin-secrets, optional: true, defaultMode: 256}
        - name: swanctl
          projected:
            defaultMode: 256
            sources:
              - configMap:
                  name: gateway
                  items: [{key: swanctl.conf, path: swanctl.conf}]
              - secret:
                  name: ike
                  items:
                    - {key: ca.crt, path: x509ca/ca.crt}
                    - {key: tls.crt, path: x509/tls.crt}
                    - {key: tls.key, path: private/tls.key}
              - secret:
                  name: swanctl-secrets
                  optional: true
                  items: [{key: secrets.conf, path: conf.d/secrets.conf}]
