// update.js: stands for the module of the cluster page, which the playground serves under this name.
export * from "../../../../dunlin-admin/page/update.js";
