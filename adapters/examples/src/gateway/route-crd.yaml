apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: routes.portolan.example
spec:
  group: portolan.example
  scope: Namespaced
  names: {kind: Route, plural: routes}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Service, type: string, jsonPath: .spec.service}
        - {name: State, type: string, jsonPath: .status.state}
        - {name: Message, type: string, jsonPath: .status.message}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [service]
              x-kubernetes-validations:
                - {rule: has(self.prefix) != has(self.regex), message: set either prefix or regex}
              properties:
                prefix:
                  description: The start of the path. The longest prefix wins.
                  type: string
                  pattern: ^/
                  maxLength: 1024
                regex:
                  description: A regular expression for the whole path. These routes precede those with a prefix.
                  type: string
                  minLength: 1
                  maxLength: 1024
                service:
                  description: A Service in the same namespace, with a port named http.
                  type: string
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                  maxLength: 63
            status:
              type: object
              properties:
                observedGeneration: {type: integer, format: int64}
                state:
                  description: Accepted means that proxies are connected, and that each one has ACKed the route.
                  type: string
                  enum: [Accepted, Pending, Invalid, Rejected]
                message: {type: string}
                proxies: {description: The connected proxies., type: integer}
                acceptedBy: {description: The proxies that have ACKed the route., type: integer}
