<script setup lang="ts">
// A configuration key, which wraps only after a dot or an underscore.
import { plain } from '../format'

defineProps<{ text: string }>()
</script>

<template>
	<span class="setting-key"><template v-for="(part, i) in plain(text).split(/(?<=[._])/)" :key="i">{{ part }}<wbr /></template></span>
</template>

<style>
.setting-key { overflow-wrap: break-word; }
</style>
