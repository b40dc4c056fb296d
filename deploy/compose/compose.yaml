# `portolan serve` and one Envoy. docs/operate/deploy.md has the steps.
services:
  portolan:
    image: ${PORTOLAN_IMAGE:-portolan}
    build:
      context: ../..
      dockerfile: deploy/Containerfile
    # The xDS port has no TLS, so only the network of this file reaches it.
    command:
      - serve
      - /etc/portolan/resources
      - --listen=0.0.0.0:18000
      - --store=/var/lib/portolan/state.db
      - --quarantine
      # The default of 3 needs as many proxies.
      - --quorum=1
      - --admin=0.0.0.0:18001
      - --admin-token-file=/etc/portolan/tokens/page
      - --command-token-file=/etc/portolan/tokens/command
      - --metrics=0.0.0.0:18002
    environment:
      PORTOLAN_TOKEN_FILE: /etc/portolan/tokens/command
    ports:
      - 127.0.0.1:18001:18001
    volumes:
      - ./resources:/etc/portolan/resources:ro
      - ./tokens:/etc/portolan/tokens:ro
      - state:/var/lib/portolan
    read_only: true
    cap_drop: [ALL]
    restart: unless-stopped

  envoy:
    image: envoyproxy/envoy:v1.40.2
    command: [--config-path, /etc/envoy/envoy.yaml, --reject-unknown-dynamic-fields]
    ports:
      - 127.0.0.1:10000:10000
    volumes:
      - ./envoy.yaml:/etc/envoy/envoy.yaml:ro
    depends_on: [portolan]
    restart: unless-stopped

volumes:
  state:
