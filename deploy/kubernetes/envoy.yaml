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
      # The hook `preStop` takes 25 s of it.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: envoy
          image: envoyproxy/envoy:v1.40.2
          command: [envoy]
          args:
            - --config-path
            - /etc/envoy/bootstrap/envoy.yaml
            - --reject-unknown-dynamic-fields
            # Each node needs an id of its own.
            - --service-node
            - $(POD_NAME)
            # Envoy adds this to the bootstrap. The admin interface has no authentication, so it stays on the loopback address, and
            # a listener passes on only the requests for the statistics.
            - --config-yaml
            - |
              admin:
                address: { socket_address: { address: 127.0.0.1, port_value: 9901 } }
              static_resources:
                listeners:
                - name: envoy_metrics
                  address: { socket_address: { address: 0.0.0.0, port_value: 9902 } }
                  filter_chains:
                  - filters:
                    - name: envoy.filters.network.http_connection_manager
                      typed_config:
                        "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                        stat_prefix: envoy_metrics
                        route_config:
                          virtual_hosts:
                          - name: envoy_metrics
                            domains: ["*"]
                            routes:
                            - match: { path: /stats/prometheus, headers: [{ name: ":method", string_match: { exact: GET } }] }
                              route: { cluster: envoy_admin }
                        http_filters:
                        - name: envoy.filters.http.router
                          typed_config: { "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router }
                clusters:
                - name: envoy_admin
                  load_assignment:
                    cluster_name: envoy_admin
                    endpoints:
                    - lb_endpoints:
                      - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9901 } } }
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
          ports:
            - { name: http, containerPort: 10000 }
            - { name: metrics, containerPort: 9902 }
          # SIGTERM ends Envoy at once, with its open requests. After this call, Envoy asks each client to close its connection,
          # and keeps accepting new ones until the Service has dropped the pod. The image has bash, but no HTTP client.
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    (
                      exec 3<>/dev/tcp/127.0.0.1/9901
                      printf 'POST /healthcheck/fail HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: 0\r\n\r\n' >&3
                      cat <&3
                    )
                    sleep 25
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
          # The ConfigMap has the bootstrap, and the two files of secrets with which Envoy follows the renewals of `edge-tls`.
          # No subPath: Kubernetes would not update such a mount.
          volumeMounts:
            - { name: bootstrap, mountPath: /etc/envoy/bootstrap, readOnly: true }
            - { name: tls, mountPath: /etc/envoy/tls, readOnly: true }
      volumes:
        - { name: bootstrap, configMap: { name: edge-bootstrap } }
        - { name: tls, secret: { secretName: edge-tls } }
