# The resources that the reports refer to.
- { '@type': type.googleapis.com/envoy.config.cluster.v3.Cluster, name: web, type: STATIC, connect_timeout: 1s }
- { '@type': type.googleapis.com/envoy.config.cluster.v3.Cluster, name: api, type: STATIC, connect_timeout: 1s }
- '@type': type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret
  name: certificate
  tls_certificate: { certificate_chain: @CHAIN, private_key: @KEY }
- '@type': type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret
  name: ca
  validation_context: { trusted_ca: @CHAIN }
