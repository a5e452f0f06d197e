<script setup lang="ts">
// Takes the place of a view whose script could not be loaded. main.ts reloads the page when the node responds again.
import { t } from '../texts'
import Card from '../ui/Card.vue'
import Empty from '../ui/Empty.vue'
import Page from '../ui/Page.vue'
</script>

<template>
	<Page :title="t.now.no_answer">
		<Card flush><Empty icon="server" :text="`${t.common.no_answer} ${t.common.unavailable}`" /></Card>
	</Page>
</template>
