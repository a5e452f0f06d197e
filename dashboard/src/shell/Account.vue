<script setup lang="ts">
// The user's menu: role, theme, language, password and logout.
import { useTemplateRef } from 'vue'
import { changeOwnPassword } from '../access/password'
import { lacewing, renewing } from '../api'
import { confirmDiscard, editedDrafts } from '../drafts'
import { leave, login } from '../login'
import { choose, language, languages, t } from '../texts'
import { preference } from '../theme'
import Icon from '../ui/Icon.vue'
import Segments from '../ui/Segments.vue'

defineProps<{ manual: string }>()
const popover = useTemplateRef('popover')

function password() {
	popover.value!.hidePopover()
	changeOwnPassword()
}
async function logOut() {
	if (editedDrafts().length && !(await confirmDiscard())) return
	await renewing(() => lacewing.DELETE('/login').then(leave, leave)) // an unreachable node must not keep the user logged in here
}
</script>

<template>
	<button type="button" class="tool account" popovertarget="account">
		<span class="avatar"><Icon name="user" /></span>
		<span class="who"><bdi>{{ login?.username }}</bdi> <span class="quiet">· {{ t.roles.names[login?.role ?? 'admin'] }}</span></span>
	</button>
	<div id="account" ref="popover" popover>
		<div class="stack tight">
			<p><b><bdi>{{ login?.username }}</bdi></b><br /><span class="quiet small">{{ t.roles.details[login?.role ?? 'admin'] }}</span></p>
			<Segments v-model="preference" :label="t.shell.theme" :choices="t.shell.themes" />
			<Segments :model-value="language" :label="t.shell.language" :choices="languages" @update:model-value="choose($event!)" />
		</div>
		<div class="entries">
			<a class="button tool narrow" :href="manual" target="_blank" rel="noreferrer"><Icon name="book" />{{ t.shell.manual }}</a>
			<a class="button tool narrow" href="api-docs/" target="_blank"><Icon name="braces" />{{ t.shell.api }}</a>
			<button v-if="login?.source !== 'oidc'" type="button" class="tool" @click="password"><Icon name="key" />{{ t.login.change }}</button>
			<button type="button" class="tool" @click="logOut"><Icon name="logout" />{{ t.login.log_out }}</button>
		</div>
	</div>
</template>

<style>
.account .who { max-width: 240px; overflow: hidden; text-overflow: ellipsis; }
.account bdi { color: var(--ink); }
.avatar { display: grid; place-items: center; width: 22px; height: 22px; color: var(--accent); background: var(--accent-back); border-radius: 50%; }
.avatar .icon { width: 14px; height: 14px; }
#account { inset: 44px var(--side) auto auto; width: 270px; margin: 0; overflow-wrap: anywhere; }
#account > .stack { padding: 14px; }
#account .segments button { flex: 1; }
#account .entries { display: grid; padding: 6px; border-top: 1px solid var(--line); }
#account .entries > * { justify-content: start; gap: 9px; padding: 0 8px; color: var(--ink); }
@media (min-width: 640px) { #account .narrow { display: none; } }
@media (max-width: 639px) { .account .who { position: absolute; width: 1px; height: 1px; clip-path: inset(50%); } }
</style>
