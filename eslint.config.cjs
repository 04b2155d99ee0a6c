// CommonJS, so that NODE_PATH finds the packages that `cargo xtask test --all` installs below target/.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [{ ignores: ["target/"] }, js.configs.recommended, { languageOptions: { globals: globals.node } }];
