// Lints the JavaScript and TypeScript outside the console, including the SDK. Run it from the root of the repository.
import js from '@eslint/js'
import { defineConfig, globalIgnores } from 'eslint/config'
import ts from 'typescript-eslint'

export default defineConfig(
	globalIgnores(['bin', 'dashboard', 'dist', 'tools/sdk/build']),
	globalIgnores(['conformance/clients/mqttjs.mjs', 'tools/sdk/typescript/src/base.ts']), // older than these rules; add no others
	js.configs.recommended,
	ts.configs.recommended,
	{
		linterOptions: { reportUnusedDisableDirectives: 'error' },
		rules: {
			'no-undef': 'off', // a browser test mixes the globals of Node.js and of a page
			'@typescript-eslint/no-unused-vars': ['error', { argsIgnorePattern: '^_' }],
		},
	},
)
