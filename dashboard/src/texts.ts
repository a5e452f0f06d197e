// The texts of the page, in the language of the reader. Each language is one file that is loaded when it is needed.
import type { Texts } from './texts/en'

export const languages = { en: 'English', zh: '中文' }

const key = 'lacewing.language'
const wanted = [localStorage.getItem(key) ?? '', ...navigator.languages].map((name) => name.slice(0, 2))

export const language = (wanted.find((name) => name in languages) ?? 'en') as keyof typeof languages

/** How dates and numbers are written: as the browser says, in the language of the texts. */
export const locale = navigator.languages.find((name) => name.startsWith(language)) ?? language

export const t: Texts = language === 'zh' ? (await import('./texts/zh')).default : (await import('./texts/en')).default
document.documentElement.lang = language

export function choose(name: string) {
	localStorage.setItem(key, name)
	location.reload()
}
