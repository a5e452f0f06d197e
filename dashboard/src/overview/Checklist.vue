<script setup lang="ts">
// The production checklist. Each open item names its nodes and its fix.
import { computed } from 'vue'
import { changeOwnPassword } from '../access/password'
import { can, login } from '../login'
import { to, type ViewName } from '../route'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Icon from '../ui/Icon.vue'
import { titleOf, type Check } from './checklist'

const props = defineProps<{ title: string; checks?: Check[]; error: string; /** Folds the nodes and the fixes. */ brief?: boolean }>()
defineEmits<{ refresh: [] }>()

const views: Record<keyof typeof t.start.actions, ViewName> = { admin_password: 'admins', anonymous: 'devices', topics: 'acl', certificates: 'certificates' }
const hasView = (id: string): id is keyof typeof views => Object.hasOwn(views, id)
const passed = computed(() => props.checks?.filter((check) => check.status === 'passed').length ?? 0)
</script>

<template>
	<Card :title="title" flush>
		<template #actions>
			<Badge v-if="checks && !error" :tone="passed === checks.length ? 'good' : 'warning'">{{ t.start.progress(passed, checks.length) }}</Badge>
			<button type="button" class="plain" @click="$emit('refresh')">{{ t.start.again }}</button>
		</template>
		<!-- After an error, the previous result must not look current. -->
		<Empty v-if="error || !checks" :text="error || t.common.loading" :aria-busy="!error" />
		<ul v-else class="list checklist">
			<li v-for="check in checks" :key="check.id">
				<Icon :name="check.status === 'passed' ? 'good' : 'warning'" :class="check.status === 'passed' ? 'good' : 'warning'" />
				<div class="grow">
					<b>{{ titleOf(check) }}</b>
					<span class="spaced small" :class="check.status === 'passed' ? 'unseen' : 'warning'">{{ t.start.statuses[check.status] }}</span>
					<details v-for="{ message, nodes, fix, status } in check.findings" :key="message + fix" class="small" :open="!brief && status === 'failed'">
						<summary>{{ message }}</summary>
						<p v-if="nodes.length" class="quiet">{{ t.menu.nodes }}: {{ nodes.join(', ') }}</p>
						<p class="quiet">{{ t.start.fix }} <component :is="fix.startsWith('lacewing ') ? 'code' : 'span'">{{ fix }}</component></p>
					</details>
				</div>
				<template v-if="check.status === 'failed' && hasView(check.id)">
					<button v-if="check.id === 'admin_password' && login?.default_password" type="button" @click="changeOwnPassword()">{{ t.start.actions.admin_password }}</button>
					<a v-else-if="can('admin') || check.id !== 'admin_password'" class="button" :href="to(views[check.id])">{{ can('admin') ? t.start.actions[check.id] : t.common.view }}</a>
				</template>
			</li>
		</ul>
	</Card>
</template>

<style>
.checklist > li { align-items: flex-start; padding-block: 12px; }
.checklist > li > svg { margin-top: 2px; }
.checklist b { font-weight: 500; }
.checklist details { overflow-wrap: anywhere; }
.checklist summary { padding-block: 4px; font-weight: 400; }
</style>
