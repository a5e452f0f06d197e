<script setup lang="ts">
// Chooses the tenant that a page shows. The empty value stands for all clients. Without tenants, there is no choice.
import { computed } from 'vue'
import { lacewing, unwrap } from '../api'
import { poll } from '../poll'
import { t } from '../texts'

const model = defineModel<string>({ required: true })
const { data } = poll((signal) => unwrap(lacewing.GET('/tenants', { signal })), 60)
const names = computed(() => [...new Set([...(data.value?.items ?? []).map((tenant) => tenant.name), model.value])].filter(Boolean))
</script>

<template>
	<select v-if="names.length" v-model="model" :aria-label="t.tenants.tenant">
		<option value="">{{ t.tenants.all }}</option>
		<option v-for="name in names" :key="name" :value="name">{{ name }}</option>
	</select>
</template>
