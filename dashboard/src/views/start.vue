<script setup lang="ts">
// How to connect a client, and what to secure before production.
import { useChecklist } from '../overview/checklist'
import Checklist from '../overview/Checklist.vue'
import Connect from '../overview/Connect.vue'
import { t } from '../texts'
import Page from '../ui/Page.vue'

const { data, error, refresh } = useChecklist()
</script>

<template>
	<Page :title="t.menu.start" :about="t.about.start">
		<div class="halves">
			<Connect />
			<Checklist :title="t.start.production" :checks="data" :error="error" @refresh="refresh" />
		</div>
	</Page>
</template>
