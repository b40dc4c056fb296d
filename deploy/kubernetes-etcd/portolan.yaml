# Takes the place of ../kubernetes/portolan.yaml: replicas that share their decisions through your etcd. docs/operate/etcd.md has
# the steps, and creates the further Secret. Edit `image`, `--client-identity` and `--etcd`, and repeat your other edits of that file.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: portolan
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: portolan
---
# The page has no TLS, so only the other replicas, `kubectl port-forward` and `kubectl exec` may reach it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: portolan
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: portolan
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: xds }, { port: metrics }]
    - ports: [{ port: admin }]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: portolan
---
apiVersion: v1
kind: Service
metadata:
  name: portolan
spec:
  selector:
    app.kubernetes.io/name: portolan
  ports:
    - { name: xds, port: 18000, targetPort: xds }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: portolan
spec:
  # `replicas` is left out: start with one, and then use `kubectl scale`. A second pod would start before the first has moved its
  # rollbacks to etcd, and would send the change that was rolled back.
  serviceName: portolan
  # The proxies of a stopped replica reconnect before the next one stops.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: portolan
  template:
    metadata:
      labels:
        app.kubernetes.io/name: portolan
    spec:
      automountServiceAccountToken: false
      # Otherwise Kubernetes sets variables such as PORTOLAN_PORT for the Service.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: portolan
      containers:
        - name: portolan
          image: portolan
          args:
            - serve
            - /etc/portolan/resources
            - --listen=0.0.0.0:18000
            - --tls-cert=/etc/portolan/tls/tls.crt
            - --tls-key=/etc/portolan/tls/tls.key
            - --client-ca=/etc/portolan/tls/ca.crt
            - --client-identity=spiffe://example.org/{group}/*
            - --store=/var/lib/portolan/state.db
            - --rollout=25%
            # A changed ConfigMap can reach one pod 90 s after another, and a step must last longer than that.
            - --soak=2m
            - --check-error-rates
            - --quarantine
            - --etcd=https://etcd-0.etcd:2379,https://etcd-1.etcd:2379,https://etcd-2.etcd:2379
            - --etcd-ca=/etc/portolan/etcd/ca.crt
            - --etcd-cert=/etc/portolan/etcd/tls.crt
            - --etcd-key=/etc/portolan/etcd/tls.key
            - --admin=0.0.0.0:18001
            # With IPv6, put the variable in brackets, and listen on [::].
            - --admin-url=http://$(POD_IP):18001
            - --admin-token-file=/etc/portolan/tokens/page
            - --command-token-file=/etc/portolan/tokens/command
            - --metrics=0.0.0.0:18002
            - --log-format=json
          env:
            - { name: PORTOLAN_TOKEN_FILE, value: /etc/portolan/tokens/command }
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
          ports:
            - { name: xds, containerPort: 18000 }
            - { name: admin, containerPort: 18001 }
            - { name: metrics, containerPort: 18002 }
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # No subPath: Kubernetes would not update such a mount.
          volumeMounts:
            - { name: resources, mountPath: /etc/portolan/resources, readOnly: true }
            - { name: tls, mountPath: /etc/portolan/tls, readOnly: true }
            - { name: etcd, mountPath: /etc/portolan/etcd, readOnly: true }
            - { name: tokens, mountPath: /etc/portolan/tokens, readOnly: true }
            - { name: state, mountPath: /var/lib/portolan }
      volumes:
        - { name: resources, configMap: { name: portolan-resources } }
        - { name: tls, secret: { secretName: portolan-tls } }
        - { name: etcd, secret: { secretName: portolan-etcd } }
        - { name: tokens, secret: { secretName: portolan-tokens } }
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
