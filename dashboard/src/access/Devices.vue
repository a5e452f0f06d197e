<script setup lang="ts">
// Device credentials that the broker stores itself, by username and by client ID.
import { unwrap, v3 } from '../api'
import { t } from '../texts'
import Credentials from './Credentials.vue'

const a = t.access
const done = async (call: Promise<unknown>) => void (await call)
const username = {
	list: (signal: AbortSignal) => unwrap(v3.GET('/auth_username', { signal })),
	add: (username: string, password: string) => done(unwrap(v3.POST('/auth_username', { body: { username, password } }))),
	set: (username: string, password: string) => done(unwrap(v3.PUT('/auth_username/{username}', { params: { path: { username } }, body: { password } }))),
	remove: (username: string) => done(unwrap(v3.DELETE('/auth_username/{username}', { params: { path: { username } } }))),
}
const client = {
	list: (signal: AbortSignal) => unwrap(v3.GET('/auth_clientid', { signal })),
	add: (clientid: string, password: string) => done(unwrap(v3.POST('/auth_clientid', { body: { clientid, password } }))),
	set: (clientid: string, password: string) => done(unwrap(v3.PUT('/auth_clientid/{clientid}', { params: { path: { clientid } }, body: { password } }))),
	remove: (clientid: string) => done(unwrap(v3.DELETE('/auth_clientid/{clientid}', { params: { path: { clientid } } }))),
}
</script>

<template>
	<div class="halves">
		<Credentials :calls="username" :name="a.kinds.username" plugin="emqx_auth_username" />
		<Credentials :calls="client" :name="a.kinds.client_id" plugin="emqx_auth_clientid" />
	</div>
</template>

<style>
.halves { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 420px), 1fr)); gap: 18px 32px; }
.halves section { margin-top: 0; min-width: 0; }
</style>
