# Bind this role to the service account of the gateway.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: gateway
  namespace: default
rules:
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [portolan.example], resources: [routes], verbs: [list, watch]}
  - {apiGroups: [portolan.example], resources: [routes/status], verbs: [patch]}
