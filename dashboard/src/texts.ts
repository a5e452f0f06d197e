// The UI texts in the user's language. Each language is one file, loaded on demand.
import type { Texts } from './texts/en'

export const languages = { en: 'English', zh: '中文' }

const key = 'lacewing.language'
const wanted = [localStorage.getItem(key) ?? '', ...navigator.languages].map((name) => name.slice(0, 2))

export const language = (wanted.find((name) => name in languages) ?? 'en') as keyof typeof languages

/** The locale for dates and numbers: the browser's regional variant of the chosen language, if it has one. */
export const locale = navigator.languages.find((name) => name.startsWith(language)) ?? language

export const t: Texts = language === 'zh' ? (await import('./texts/zh')).default : (await import('./texts/en')).default
document.documentElement.lang = language

export function choose(name: string) {
	localStorage.setItem(key, name)
	location.reload()
}
