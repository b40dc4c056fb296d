version: 2
updates:
  - package-ecosystem: cargo
    directories: [/, /adapters, /fuzz]
    schedule: { interval: weekly }
    # The manifests have the oldest supported versions, and an incompatible one can break programs. See RELEASING.md.
    versioning-strategy: lockfile-only
    groups:
      compatible:
        patterns: ["*"]
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/*]
    schedule: { interval: weekly }
    groups:
      actions:
        patterns: ["*"]
  # A new minor version of Envoy needs our tests and the schema first, so only its corrections are proposed.
  - package-ecosystem: docker
    directories: [/deploy, /deploy/kubernetes]
    schedule: { interval: weekly }
    ignore:
      - dependency-name: envoyproxy/envoy
        update-types: ["version-update:semver-major", "version-update:semver-minor"]
  - package-ecosystem: docker-compose
    directory: /deploy/compose
    schedule: { interval: weekly }
    ignore:
      - dependency-name: envoyproxy/envoy
        update-types: ["version-update:semver-major", "version-update:semver-minor"]
