<script setup lang="ts">
// A code editor, based on CodeMirror. It lives in a shadow root, where CodeMirror uses a constructed style sheet; in the
// document it would add a style element, which the Content-Security-Policy forbids.
import { autocompletion, closeBrackets, completeFromList } from '@codemirror/autocomplete'
import { defaultKeymap, history, historyKeymap } from '@codemirror/commands'
import { bracketMatching, HighlightStyle, syntaxHighlighting } from '@codemirror/language'
import { Compartment, EditorState } from '@codemirror/state'
import { Decoration, EditorView, keymap, lineNumbers, placeholder } from '@codemirror/view'
import { tags } from '@lezer/highlight'
import { onMounted, onUnmounted, useTemplateRef, watch } from 'vue'
import { languages } from './languages'

const props = defineProps<{
	language: keyof typeof languages
	label: string
	readonly?: boolean
	/** Shown while the editor is empty. */
	example?: string
	/** Starts with three lines and has no line numbers. */
	compact?: boolean
	/** The line to mark as having an error, counted from 1. */
	errorLine?: number
}>()
const emit = defineEmits<{ submit: [] }>()
const model = defineModel<string>({ required: true })
const host = useTemplateRef('host')

const colors = HighlightStyle.define([
	{ tag: tags.keyword, color: 'var(--keyword)' },
	{ tag: tags.string, color: 'var(--string)' },
	{ tag: [tags.number, tags.atom], color: 'var(--number)' },
	{ tag: [tags.propertyName, tags.meta], color: 'var(--accent)' },
	{ tag: tags.comment, color: 'var(--quiet)' },
	{ tag: tags.deleted, color: 'var(--critical)' },
])
const theme = EditorView.theme({
	'&': { fontSize: '12.5px', maxHeight: '60vh' },
	'&.cm-focused': { outline: 'none' },
	'.cm-scroller': { fontFamily: 'var(--mono)', fontVariantLigatures: 'none', lineHeight: '20px' },
	'.cm-content': { padding: '6px 0', caretColor: 'var(--ink) !important' },
	'.cm-content, .cm-gutter': { minHeight: props.compact ? '72px' : '212px' },
	'.cm-line': { padding: '0 10px' },
	'.cm-gutters': { color: 'var(--quiet) !important', backgroundColor: 'var(--raised) !important', border: 'none !important' },
	'.cm-lineNumbers .cm-gutterElement': { padding: '0 8px', minWidth: '32px' },
	'.cm-tooltip': { backgroundColor: 'var(--surface) !important', border: '1px solid var(--edge) !important', borderRadius: '6px', overflow: 'hidden' },
	'.cm-tooltip-autocomplete ul li[aria-selected]': { background: 'var(--accent-back) !important', color: 'var(--ink) !important' },
	'.cm-placeholder': { color: 'var(--quiet) !important' },
	'.faulty': { backgroundColor: 'var(--critical-back)' },
})

// When typing replaces highlighted text, Chrome tries to keep its color with a style attribute, which the policy forbids.
const replaceSelection = EditorView.domEventHandlers({
	beforeinput({ inputType, data }, view) {
		if (inputType !== 'insertText' || !data || view.state.readOnly || view.state.selection.main.empty) return false
		view.dispatch(view.state.replaceSelection(data), { userEvent: 'input.type', scrollIntoView: true })
		return true
	},
})

const changing = new Compartment()
const current = () => [
	EditorState.readOnly.of(!!props.readonly),
	EditorView.decorations.compute(['doc'], ({ doc }) => (props.errorLine && props.errorLine <= doc.lines ? Decoration.set(Decoration.line({ class: 'faulty' }).range(doc.line(props.errorLine).from)) : Decoration.none)),
]

// The editor converts line ends, which must not count as an edit.
const showsModel = (state: EditorState) => state.doc.eq(state.toText(model.value))

let view: EditorView | undefined
onMounted(() => {
	const root = host.value!.attachShadow({ mode: 'open' })
	const { language, words } = languages[props.language]
	view = new EditorView({
		root,
		parent: root,
		doc: model.value,
		extensions: [
			props.compact ? [] : lineNumbers(),
			props.example ? placeholder(props.example) : [],
			words.length && !props.compact ? autocompletion({ override: [completeFromList(words)], icons: false }) : [],
			keymap.of([{ key: 'Mod-Enter', run: () => (emit('submit'), true) }, ...defaultKeymap, ...historyKeymap]),
			[language, history(), bracketMatching(), closeBrackets(), syntaxHighlighting(colors), theme, replaceSelection, EditorView.lineWrapping],
			EditorView.contentAttributes.of({ 'aria-label': props.label, tabindex: '0' }),
			EditorView.updateListener.of((update) => update.docChanged && !showsModel(update.state) && (model.value = update.state.doc.toString())),
			changing.of(current()),
		],
	})
})
onUnmounted(() => view?.destroy())
watch(model, (text) => view && !showsModel(view.state) && view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert: text } }))
watch([() => props.errorLine, () => props.readonly], () => view?.dispatch({ effects: changing.reconfigure(current()) }))
</script>

<template>
	<div ref="host" class="editor"></div>
</template>

<style>
.editor { overflow: hidden; background: var(--surface); border: 1px solid var(--edge); border-radius: 6px; }
.editor:focus-within { outline: 2px solid var(--accent); outline-offset: -1px; }
</style>
