import js from "@eslint/js";

const MARKUP = ["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe", "srcdoc"];

export default [
  { ignores: ["scripts.mjs", "page/vendor/"] },
  js.configs.recommended,
  { languageOptions: { globals: { console: "readonly", process: "readonly" } } },
  {
    // The dashboard's page, which `programs/lint` copies here.
    files: ["page/*.js"],
    rules: {
      // tsc knows the browser's names, and reports the others.
      "no-undef": "off",
      eqeqeq: "error",
      "max-lines-per-function": ["error", 70],
      "no-eval": "error",
      "no-restricted-properties": [
        "error",
        ...MARKUP.map((property) => ({ property, message: "All from the cluster is text." })),
      ],
    },
  },
];
