<script setup lang="ts">
// The production checklist. Each open item names its nodes and its fix, and leads to the pages that fix it.
import { computed } from 'vue'
import { changeOwnPassword } from '../access/password'
import { login } from '../login'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Icon from '../ui/Icon.vue'
import { linkOf, setSkipped, titleOf, type Check } from './checklist'

const props = defineProps<{ title: string; checks?: Check[]; error: string; /** Folds the nodes and the fixes. */ brief?: boolean }>()
defineEmits<{ refresh: [] }>()

const passed = computed(() => props.checks?.filter((check) => check.status === 'passed').length ?? 0)
const counted = computed(() => props.checks?.filter((check) => check.status !== 'skipped').length ?? 0)
const isOpen = ({ status }: Check) => status === 'failed' || status === 'unknown'
/** Returns the links to the pages that fix an item, each one once. */
const linksOf = (check: Check) => new Map(check.findings.flatMap((finding) => linkOf(check, finding) ?? []).map((link) => [link.text + link.href.split('?node')[0], link])).values()
</script>

<template>
	<Card :title="title" flush>
		<template #actions>
			<Badge v-if="checks && !error" :tone="passed === counted ? 'good' : 'warning'">{{ t.start.progress(passed, counted) }}</Badge>
			<button type="button" class="plain" @click="$emit('refresh')">{{ t.start.again }}</button>
		</template>
		<!-- After an error, the previous result must not look current. -->
		<Empty v-if="error || !checks" :text="error || t.common.loading" :aria-busy="!error" />
		<ul v-else class="list checklist">
			<li v-for="check in checks" :key="check.id">
				<Icon :name="check.status === 'passed' ? 'good' : 'warning'" :class="isOpen(check) ? 'warning' : check.status === 'passed' ? 'good' : 'quiet'" />
				<div class="grow">
					<b>{{ titleOf(check) }}</b>
					<span class="spaced small" :class="check.status === 'passed' ? 'unseen' : isOpen(check) ? 'warning' : 'quiet'">{{ t.start.statuses[check.status] }}</span>
					<details v-for="{ message, nodes, fix, status } in check.findings" :key="message + fix" class="small" :open="!brief && status === 'failed'">
						<summary>{{ message }}</summary>
						<p v-if="nodes.length" class="quiet">{{ t.menu.nodes }}: {{ nodes.join(', ') }}</p>
						<p class="quiet">{{ t.start.fix }} <component :is="fix.startsWith('lacewing ') ? 'code' : 'span'">{{ fix }}</component></p>
					</details>
					<div v-if="isOpen(check)" class="bar fixes">
						<button v-if="check.id === 'admin_password' && login?.default_password" type="button" @click="changeOwnPassword()">{{ t.start.actions.admin_password }}</button>
						<template v-else><a v-for="{ href, text } in linksOf(check)" :key="href" class="button" :href="href">{{ text }}</a></template>
						<button v-if="!brief" type="button" class="plain" :title="t.start.skip_means" @click="setSkipped(check.id, true)">{{ t.start.skip }}</button>
					</div>
				</div>
				<button v-if="check.status === 'skipped'" type="button" class="plain" @click="setSkipped(check.id, false)">{{ t.start.include }}</button>
			</li>
			<li v-if="!brief" class="quiet small">{{ t.start.limits }}</li>
		</ul>
	</Card>
</template>

<style>
.checklist > li { align-items: flex-start; padding-block: 12px; }
.checklist > li > svg { margin-top: 2px; }
.checklist b { font-weight: 500; }
.checklist details { overflow-wrap: anywhere; }
.checklist .fixes { gap: 6px; margin-top: 6px; }
.checklist .fixes .button { white-space: normal; overflow-wrap: anywhere; }
.checklist summary { padding-block: 4px; font-weight: 400; }
</style>
