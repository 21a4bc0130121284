// For .ci/lint-js. Paths are relative to the repository's root.
import js from '@eslint/js';
import {defineConfig} from 'eslint/config';
import globals from 'globals';

export default defineConfig(
  js.configs.recommended,
  {languageOptions: {globals: globals.browser}}, // the scenarios also have functions that run in the page
  {files: ['.ci/**'], languageOptions: {globals: globals.node}},
  {rules: {eqeqeq: ['error', 'smart'], 'one-var': ['error', 'never'], 'prefer-const': 'error'}},
);
