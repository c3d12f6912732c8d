// ESLint's recommended rules, for the console's page and for scripts that run in Node.js.
import js from "@eslint/js";
import globals from "globals";

/** @type {import("eslint").Linter.Config[]} */
export default [
  js.configs.recommended,
  { files: ["node/console/page/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["node/console/page/**"], languageOptions: { globals: globals.node } },
];
