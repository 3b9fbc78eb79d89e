# For pnpm, whose install fails otherwise. tsx needs esbuild, which works without its install script.
allowBuilds:
  esbuild: false
