import js from '@eslint/js'
import { defineConfig, globalIgnores } from 'eslint/config'
import vue from 'eslint-plugin-vue'
import ts from 'typescript-eslint'

export default defineConfig(
	globalIgnores(['dist', 'src/gen']),
	js.configs.recommended,
	ts.configs.recommended,
	vue.configs['flat/essential'],
	{
		languageOptions: { parserOptions: { parser: ts.parser } },
		linterOptions: { reportUnusedDisableDirectives: 'error' },
		rules: {
			'no-undef': 'off', // vue-tsc checks names, and knows the browser's globals
			'@typescript-eslint/no-unused-vars': ['error', { argsIgnorePattern: '^_' }],
			'vue/multi-word-component-names': 'off', // a view is named after its route
			'vue/no-v-html': 'error', // text from clients must stay text
		},
	},
)
