"@type": type.googleapis.com/envoy.config.route.v3.RouteConfiguration
name: routes
virtual_hosts:
- name: all
  domains: ["*"]
  routes:
  - match: { prefix: / }
    direct_response:
      status: 200
      body: { inline_string: "hello\n" }
