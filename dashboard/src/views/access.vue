<script setup lang="ts">
// Access control for console users, API keys and MQTT clients.
import type { Component } from 'vue'
import Apps from '../access/Apps.vue'
import Bans from '../access/Bans.vue'
import Devices from '../access/Devices.vue'
import Rules from '../access/Rules.vue'
import Users from '../access/Users.vue'
import { route, to } from '../route'
import { t } from '../texts'

const parts: Record<keyof typeof t.access.parts, Component> = { users: Users, apps: Apps, devices: Devices, bans: Bans, rules: Rules }
const names = Object.keys(parts) as (keyof typeof parts)[]
const shown = names.find((name) => name === route.value.id) ?? 'users'
</script>

<template>
	<h1 class="unseen">{{ t.menu.access }}</h1>
	<nav class="parts" :aria-label="t.menu.access">
		<a v-for="name in names" :key="name" :href="to('access', name)" :aria-current="name === shown ? 'page' : undefined">{{ t.access.parts[name] }}</a>
	</nav>
	<div :class="{ narrow: shown !== 'devices' && shown !== 'rules' }"><component :is="parts[shown]" /></div>
</template>

<style>
main nav.parts { display: flex; flex-wrap: wrap; gap: 2px 14px; margin-bottom: 8px; }
</style>
