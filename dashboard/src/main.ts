import { createApp } from 'vue'
import App from './app.vue'
import './style.css'

// After an update the files of the page that is open are gone: take the new one.
window.addEventListener('vite:preloadError', (event) => {
	event.preventDefault()
	location.reload()
})

createApp(App).mount('#app')
