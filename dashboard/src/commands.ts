// The broker's messages name commands of `lacewing ctl`. The console names its own pages instead.

/** The commands of `lacewing ctl` for which a page exists. The broker's messages are in English, so the names of the pages are too. */
const commandPages: [RegExp, string][] = [
	[/^users add/, 'Device users'],
	[/^config set mqtt\./, 'Settings'],
	[/^plugins (un)?load/, 'Plugins'],
	[/^cluster (force-leave|drain --stop)/, 'Nodes'],
	[/^sessions delete/, 'Clients'],
	[/^rules show/, 'Rules'],
	[/^(bridges|webhook) list/, 'Bridges & web hooks'],
	[/^listeners restart/, 'Listeners'],
	[/^top/, 'Disk and memory'],
	[/^plugins list/, 'Plugins'],
	[/^sinks show/, 'Sinks'],
	[/^streams list/, 'Streams'],
	[/^reload certificates/, 'Certificates'],
	[/^acl (import|rollback|who|all-clients)/, 'Access rules'],
]

/** The phrases that need more than the name of a page. */
const phrases: [RegExp, string][] = [
	[/with the dead-letters commands of lacewing ctl/, 'on the page Dead letters'],
	[/give it rules with "lacewing ctl acl user set".*--unconfine"/, 'open the user under Device users to give it rules or a group, or to end its confinement'],
]

/** Replaces each command that is quoted or ends a message of the broker with its page, if it has one. */
export const withPages = (message: string) =>
	phrases.reduce((text, [phrase, page]) => text.replace(phrase, page), message).replace(/(run)?(?::? "lacewing ctl ([^"]+)"|(?::|(?<= with)) lacewing ctl ([^;,()]+?)(?=\)?\.?$))/g, (text, run?: string, quoted?: string, last?: string) => {
		const page = commandPages.find(([command]) => command.test(quoted ?? last!))?.[1]
		return page ? `${run ? 'use' : ''} the page ${page}` : text
	})
