// Generates TypeScript types from the OpenAPI documents into src/gen/.
import { mkdir, writeFile } from 'node:fs/promises'
import openapiTS, { astToString } from 'openapi-typescript'

const out = new URL('src/gen/', import.meta.url)
await mkdir(out, { recursive: true })
for (const name of ['lacewing', 'node', 'v3']) {
	const tree = await openapiTS(new URL(`../openapi/${name}.yaml`, import.meta.url), { defaultNonNullable: false, silent: true })
	await writeFile(new URL(`${name}.ts`, out), astToString(tree))
}
