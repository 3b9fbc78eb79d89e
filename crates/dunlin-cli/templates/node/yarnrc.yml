# For Yarn. dunlin starts `node` itself, which finds packages only in node_modules.
nodeLinker: node-modules
