// In a project this file is the module itself. Here it lets the template compile in place, without a symbolic link.
export * from "../../../../../clients/web/predict.js";
