<script setup lang="ts">
// Active or past alerts, in the API's order.
import { computed, ref } from 'vue'
import { messageOf, next, subjects, summary, type Alert } from '../alert'
import { moment, since, span } from '../format'
import { t } from '../texts'
import Badge from '../ui/Badge.vue'
import Card from '../ui/Card.vue'
import Icon from '../ui/Icon.vue'
import Name from '../ui/Name.vue'

const props = defineProps<{ alerts: Alert[]; title?: string }>()
const few = 6 // more alerts are folded, so that the charts stay in view
const all = ref(false)
const shown = computed(() => (all.value ? props.alerts : props.alerts.slice(0, few)))
const when = (alert: Alert) => (alert.until ? t.now.lasted(moment(alert.since), span((Date.parse(alert.until) - Date.parse(alert.since)) / 1000)) : since(alert.since))
</script>

<template>
	<Card :title="title" flush>
		<h2 v-if="!title" class="unseen">{{ t.now.alerts(alerts.length) }}</h2>
		<ul class="list alerts">
			<li v-for="(alert, i) in shown" :key="[alert.kind === 'plugin_unhealthy' && i, alert.kind, alert.node, alert.client_id, alert.username, alert.topic, alert.name, alert.until].join('\n')">
				<span><Badge :tone="alert.until ? 'off' : alert.severity === 'notice' ? 'info' : alert.severity">{{ t.now.severity[alert.severity] }}</Badge></span>
				<span class="grow"><b v-for="name in subjects(alert)" :key="name"><Name :text="name" /></b> {{ summary(alert) }} <span lang="en" :class="{ quiet: summary(alert) }">{{ messageOf(alert) }}</span></span>
				<time class="quiet small" :datetime="alert.since" :title="moment(alert.since)">{{ when(alert) }}</time>
				<a v-if="next(alert)" :href="next(alert)!.href">{{ next(alert)!.text }} <Icon name="collapsed" /></a>
			</li>
		</ul>
		<div v-if="alerts.length > few" class="foot">
			<button type="button" class="plain" :aria-expanded="all" @click="all = !all">{{ all ? t.now.fewer : t.now.more(alerts.length - few) }}</button>
		</div>
	</Card>
</template>

<style>
.alerts > li:first-child { border-top: 0; }
.alerts > li > :first-child { min-width: 82px; }
.alerts b { margin-inline-end: 6px; }
.alerts .name { white-space: pre-wrap; }
.alerts a, .alerts time { white-space: nowrap; }
.alerts a { min-width: 110px; margin-inline-start: auto; font-weight: 500; text-align: end; }
</style>
