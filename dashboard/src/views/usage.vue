<script setup lang="ts">
// The largest groups and holders of disk and memory on each node, and the delayed messages.
import { unwrap, lacewing } from '../api'
import NodeSelect from '../parts/NodeSelect.vue'
import { poll } from '../poll'
import { parameter } from '../route'
import { t } from '../texts'
import Notice from '../ui/Notice.vue'
import Page from '../ui/Page.vue'
import Segments from '../ui/Segments.vue'
import Delayed from '../usage/Delayed.vue'
import Holders from '../usage/Holders.vue'

const resource = parameter<'disk' | 'memory'>('resource', 'disk', ['disk', 'memory'])
const node = parameter('node', '')
const { data, error } = poll((signal) => unwrap(lacewing.GET('/usage', { params: { query: { node: node.value || undefined } }, signal })), 5, [node])
</script>

<template>
	<Page :title="t.menu.usage" :about="t.about.usage" :error="error">
		<div class="bar">
			<Segments v-model="resource" :label="t.usage.resource" :choices="t.usage.resources" />
			<NodeSelect v-model="node" all />
		</div>
		<Notice v-if="data?.missing.length">{{ t.usage.missing(data.missing.join(', ')) }}</Notice>
		<Holders v-for="n in data?.items" :key="n.node" :node="n.node" :usage="n[resource]" />
		<Delayed />
	</Page>
</template>
