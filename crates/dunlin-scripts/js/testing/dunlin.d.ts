// The types of the module `dunlin` in a project whose rooms run on Node.

/// <reference path="../dunlin.d.ts" />

interface DunlinEngine {
  isNode: true;
}
