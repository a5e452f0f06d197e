import { createApp } from 'vue'
import './styles/base.css'
import './styles/controls.css'
import './styles/layout.css'
import './theme'
import App from './app.vue'

// A script fails to load while the node is down, or after an upgrade has changed its URL. A reload fixes both, but while the node is
// down, it would replace the console with the browser's error page.
async function reloadWhenReachable() {
	const response = await fetch(location.pathname, { cache: 'no-store' }).catch(() => undefined)
	if (response?.ok) location.reload()
	else setTimeout(reloadWhenReachable, 2000)
}
window.addEventListener('vite:preloadError', reloadWhenReachable, { once: true })

createApp(App).mount('#app')
