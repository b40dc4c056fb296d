name: scripting
description: Selects the Python and the Node.js that .ci/install requires, because the defaults of a runner are older.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v7
      with:
        python-version-file: .python-version
    - uses: actions/setup-node@v7
      with:
        node-version: 26
