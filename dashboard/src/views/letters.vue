<script setup lang="ts">
// The dead letters of one queue, whose name is KIND/NAME. Alerts lead here, because an operator cannot open a rule or a sink, and because
// dead letters outlive both.
import type { Kind } from '../connectors/connectors'
import DeadLetters from '../connectors/DeadLetters.vue'
import { route } from '../route'
import { t } from '../texts'
import Page from '../ui/Page.vue'

const queue = route.value.id || 'web_hook'
const [kind, name = kind!] = queue.split('/')
</script>

<template>
	<Page :title="`${t.menu.letters}: ${queue}`"><DeadLetters :kind="kind as Kind" :name="name" /></Page>
</template>
