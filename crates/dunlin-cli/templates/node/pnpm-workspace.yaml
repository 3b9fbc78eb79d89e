# For pnpm, which otherwise refuses to install. tsx needs esbuild, which works without its install script.
allowBuilds:
  esbuild: false
