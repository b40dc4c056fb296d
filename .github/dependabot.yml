version: 2
updates:
  - package-ecosystem: cargo
    directories: [/, /adapters, /fuzz]
    schedule: { interval: weekly }
    groups:
      compatible:
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/*]
    schedule: { interval: weekly }
    groups:
      actions:
        patterns: ["*"]
