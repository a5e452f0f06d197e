<script setup lang="ts">
import { count, moment, rate, since } from '../format'
import Name from '../parts/Name.vue'
import { t } from '../texts'
import { next, sentence, subjects } from '../trouble'
import { troubles } from '../troubles'

const { data, error } = troubles()
const sign = { critical: '■', warning: '▲', notice: '·' }
</script>

<template>
	<p v-if="error" class="strip critical" role="alert">■ {{ t.common.stale(error) }}</p>
	<template v-if="data">
		<h1 :class="{ unseen: data.items.length }">{{ data.items.length ? t.menu.now : '✓ ' + t.now.healthy }}</h1>
		<ul v-if="data.items.length" class="troubles">
			<li v-for="trouble in data.items" :key="[trouble.kind, trouble.node, trouble.client_id, trouble.username, trouble.topic, trouble.name].join('\n')">
				<span :class="trouble.severity">{{ sign[trouble.severity] }} {{ t.now.severity[trouble.severity] }}</span>
				<span class="about"><Name v-for="name in subjects(trouble)" :key="name" :text="name" /></span>
				<span class="says">{{ sentence(trouble) }}</span>
				<time class="quiet figure" :datetime="trouble.since" :title="moment(trouble.since)">{{ since(trouble.since) }}</time>
				<a :href="next(trouble).href">{{ next(trouble).text }}</a>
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
