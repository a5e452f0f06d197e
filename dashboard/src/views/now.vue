<script setup lang="ts">
import { count, moment, rate, since } from '../format'
import Name from '../parts/Name.vue'
import { t } from '../texts'
import { next, sentence, subjects } from '../alert'
import { alerts } from '../alerts'

const { data, error } = alerts()
const sign = { critical: '■', warning: '▲', notice: '·' }
</script>

<template>
	<p v-if="error" class="strip critical" role="alert">■ {{ t.common.stale(error) }}</p>
	<template v-if="data">
		<h1 :class="{ unseen: data.items.length }">{{ data.items.length ? t.menu.now : '✓ ' + t.now.healthy }}</h1>
		<ul v-if="data.items.length" class="alerts">
			<li v-for="alert in data.items" :key="[alert.kind, alert.node, alert.client_id, alert.username, alert.topic, alert.name].join('\n')">
				<span :class="alert.severity">{{ sign[alert.severity] }} {{ t.now.severity[alert.severity] }}</span>
				<span class="about"><Name v-for="name in subjects(alert)" :key="name" :text="name" /></span>
				<span class="says">{{ sentence(alert) }}</span>
				<time class="quiet numeric" :datetime="alert.since" :title="moment(alert.since)">{{ since(alert.since) }}</time>
				<a :href="next(alert).href">{{ next(alert).text }}</a>
			</li>
		</ul>
		<p class="totals">
			<span><b>{{ count(data.clients) }}</b> {{ t.now.clients }}</span>
			<span><b>{{ rate(data.messages_in) }}</b> {{ t.now.in }}</span>
			<span><b>{{ rate(data.messages_out) }}</b> {{ t.now.out }}</span>
			<span><b>{{ count(data.subscriptions) }}</b> {{ t.now.subscriptions }}</span>
		</p>
	</template>
	<p v-else-if="!error" class="quiet">{{ t.common.loading }}</p>
</template>
