# The configuration of the quickstart. When you save this file, the proxies receive the change.

# The HTTP port of each proxy.
listener:
  port: 10000

# The services and their endpoints.
services:
  - name: web
    endpoints: ["127.0.0.1:9001", "127.0.0.1:9002"]
  - name: api
    endpoints: ["127.0.0.1:9003"]

# Routes by path prefix. The first match wins.
routes:
  - prefix: /api
    service: api
  - prefix: /
    service: web
