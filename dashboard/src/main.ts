import { createApp } from 'vue'
import App from './app.vue'
import './style.css'

// After an upgrade, the files that an open page refers to no longer exist, so reload the page.
window.addEventListener('vite:preloadError', (event) => {
	event.preventDefault()
	location.reload()
})

createApp(App).mount('#app')
