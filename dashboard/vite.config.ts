import { readdirSync, readFileSync } from 'node:fs'
import vue from '@vitejs/plugin-vue'
import { defineConfig, type Plugin } from 'vite'

// The dashboard listener of the node that `npm run dev` proxies to.
const node = process.env.NODE_URL ?? 'http://127.0.0.1:18083'

// Writes licences.txt, with the license of every package that is bundled into the build.
const licences: Plugin = {
	name: 'licences',
	generateBundle() {
		const folders = [...this.getModuleIds()].map((id) => /^\0?(.*\/node_modules\/(?:@[^/]+\/)?[^/]+)\//.exec(id)?.[1])
		folders.push(...['inter', 'jetbrains-mono'].map((font) => `node_modules/@fontsource-variable/${font}`)) // only CSS refers to these
		const texts = [...new Set(folders)].filter((folder) => folder !== undefined).map((folder) => {
			const { name, version } = JSON.parse(readFileSync(`${folder}/package.json`, 'utf8'))
			const file = readdirSync(folder).find((f) => /^licen[cs]e/i.test(f))
			if (!file) throw new Error(`${name} has no license file`)
			return `${name} ${version}\n\n${readFileSync(`${folder}/${file}`, 'utf8').trim()}\n`
		})
		this.emitFile({ type: 'asset', fileName: 'licences.txt', source: texts.sort().join(`\n${'='.repeat(64)}\n`) })
	},
}

export default defineConfig({
	base: './', // so that the console works under any URL prefix
	plugins: [vue(), licences],
	build: {
		target: 'es2022',
		assetsInlineLimit: 0, // the page's Content-Security-Policy forbids data: URLs
		cssCodeSplit: false,
		modulePreload: { polyfill: false },
		reportCompressedSize: false,
		rolldownOptions: {
			// With hashes in the names, one change would rewrite every file that imports it. The server versions the URLs.
			output: { entryFileNames: 'assets/[name].js', chunkFileNames: 'assets/[name].js', assetFileNames: 'assets/[name][extname]' },
		},
	},
	server: {
		proxy: { '/api': { target: node }, '/mqtt': { target: node, ws: true } },
	},
})
