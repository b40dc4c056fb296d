# The proxies of the group `edge`. docs/operate/deploy.md creates their bootstrap and names their Secret.
apiVersion: v1
kind: Service
metadata:
  name: edge
spec:
  selector:
    app.kubernetes.io/name: edge
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: edge
spec:
  replicas: 4
  selector:
    matchLabels:
      app.kubernetes.io/name: edge
  template:
    metadata:
      labels:
        app.kubernetes.io/name: edge
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: envoy
          image: envoyproxy/envoy:v1.40.0
          command: [envoy]
          args:
            - --config-path
            - /etc/envoy/bootstrap/envoy.yaml
            - --reject-unknown-dynamic-fields
            # Each node needs an id of its own.
            - --service-node
            - $(POD_NAME)
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
          ports:
            - { name: http, containerPort: 10000 }
          # Envoy opens this port only when it has the listener from the control plane.
          readinessProbe:
            tcpSocket: { port: http }
            periodSeconds: 2
          resources:
            requests: { cpu: 100m, memory: 128Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: bootstrap, mountPath: /etc/envoy/bootstrap, readOnly: true }
            - { name: tls, mountPath: /etc/envoy/tls, readOnly: true }
      volumes:
        - { name: bootstrap, configMap: { name: edge-bootstrap } }
        - { name: tls, secret: { secretName: edge-tls } }
