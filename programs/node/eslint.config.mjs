import js from "@eslint/js";

export default [
  { ignores: ["scripts.mjs"] },
  js.configs.recommended,
  { languageOptions: { globals: { console: "readonly", process: "readonly" } } },
];
