# `portolan serve` with mutual TLS, a store, rollouts and the quarantine. docs/operate/deploy.md has the steps, and creates the
# ConfigMap and the Secrets that this file names.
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
  serviceName: portolan
  # Proxies keep their configuration while it restarts. Several replicas need etcd, see ../kubernetes-etcd.
  replicas: 1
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
            - --check-error-rates
            - --quarantine
            # The page has no TLS, so only `kubectl port-forward` and `kubectl exec` reach it.
            - --admin=127.0.0.1:18001
            - --admin-token-file=/etc/portolan/tokens/page
            - --command-token-file=/etc/portolan/tokens/command
            - --metrics=0.0.0.0:18002
            - --log-format=json
          env:
            - { name: PORTOLAN_TOKEN_FILE, value: /etc/portolan/tokens/command }
          ports:
            - { name: xds, containerPort: 18000 }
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
            - { name: tokens, mountPath: /etc/portolan/tokens, readOnly: true }
            - { name: state, mountPath: /var/lib/portolan }
      volumes:
        - { name: resources, configMap: { name: portolan-resources } }
        - { name: tls, secret: { secretName: portolan-tls } }
        - { name: tokens, secret: { secretName: portolan-tokens } }
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
