// A minimal MQTT 3.1.1 and 5.0 client over WebSocket. It supports QoS 0 and 1 with a clean session.

export type Version = 4 | 5

export interface Message {
	topic: string
	payload: Uint8Array<ArrayBuffer>
	qos: number
	retain: boolean
}

export interface Options {
	version: Version
	/** The console's login token, without which the node refuses the WebSocket connection. */
	token: string
	client: string
	username?: string
	password?: string
	on: {
		message(message: Message): void
		/** Called when the connection ends. `reason` is set unless the client closed it itself. */
		end(reason?: Ended): void
	}
}

/** A rejection or disconnection by the broker, with its reason code and reason string if it sent them. */
export class Ended extends Error {
	constructor(
		public code?: number,
		reasonString = '',
	) {
		super(reasonString)
	}
}

const enum Packet { Connect = 1, ConnAck, Publish, PubAck, Subscribe = 8, SubAck, Unsubscribe, UnsubAck, PingReq, PingResp, Disconnect }

const keepAlive = 30 // seconds
const timeout = 15_000 // milliseconds to wait for a response
const utf8 = new TextEncoder()

/** Reads MQTT fields from a byte array. */
class Reader {
	at = 0
	constructor(private data: Uint8Array<ArrayBuffer>) {}
	get left() {
		return this.data.length - this.at
	}
	byte(): number {
		if (!this.left) throw new RangeError('The broker sent a truncated packet.')
		return this.data[this.at++]!
	}
	number(size: number): number {
		let n = 0
		for (let i = 0; i < size; i++) n = n * 256 + this.byte()
		return n
	}
	varint(): number {
		let n = 0
		for (let i = 0; i < 4; i++) {
			const b = this.byte()
			n += (b & 127) * 128 ** i
			if (b < 128) return n
		}
		throw new RangeError('The broker sent an invalid packet length.')
	}
	bytes(size: number) {
		if (size > this.left) throw new RangeError('The broker sent a truncated packet.')
		return this.data.subarray(this.at, (this.at += size))
	}
	text = () => new TextDecoder().decode(this.bytes(this.number(2)))

	/** Skips an MQTT 5.0 property block and returns its reason string, or ''. */
	reason(): string {
		const size = this.varint()
		const properties = new Reader(this.bytes(size))
		let reason = ''
		while (properties.left) {
			const id = properties.byte()
			if (id === 0x1f) reason = properties.text()
			else if (id === 0x0b) properties.varint()
			else if (id === 0x26) for (let i = 0; i < 2; i++) properties.text() // a user property: name and value
			else if ([0x03, 0x08, 0x09, 0x12, 0x15, 0x16, 0x1a, 0x1c].includes(id)) properties.bytes(properties.number(2))
			else properties.bytes([0x02, 0x11, 0x18, 0x27].includes(id) ? 4 : [0x13, 0x21, 0x22, 0x23].includes(id) ? 2 : 1)
		}
		return reason
	}
}

const two = (n: number) => [n >> 8, n & 255]
function field(text: string): number[] {
	const raw = utf8.encode(text)
	if (raw.length > 65535) throw new RangeError('The text is longer than 65,535 bytes.')
	return [...two(raw.length), ...raw]
}

function packet(type: Packet, flags: number, head: number[], body: Uint8Array = new Uint8Array()): Uint8Array<ArrayBuffer> {
	const length = []
	let rest = head.length + body.length
	do {
		length.push((rest & 127) | (rest > 127 ? 128 : 0))
		rest >>>= 7
	} while (rest)
	const out = new Uint8Array(1 + length.length + head.length + body.length)
	out.set([(type << 4) | flags, ...length, ...head])
	out.set(body, 1 + length.length + head.length)
	return out
}

export class Client {
	private socket: WebSocket
	private rest = new Uint8Array()
	private lastID = 0
	private lastPing = 0
	private lastPong = 0
	private waiting = new Map<number, { done: (code: number, reasonString: string) => void; failed: (fault: Error) => void }>()
	private timers: ReturnType<typeof setInterval>[] = []
	private over = false
	private none: number[] // an encoded empty property block

	/** Connects, and calls `ready` once the broker accepts the client. All connection errors are reported through `on.end`. */
	constructor(
		url: URL,
		private o: Options,
		private ready: () => void,
	) {
		this.none = o.version === 5 ? [0] : []
		this.socket = new WebSocket(url, ['mqtt', `lacewing.token.${o.token}`])
		this.socket.binaryType = 'arraybuffer'
		this.socket.onopen = () => {
			const flags = 2 | (o.username === undefined ? 0 : 128) | (o.password === undefined ? 0 : 64)
			this.send(packet(Packet.Connect, 0, [...field('MQTT'), o.version, flags, ...two(keepAlive), ...this.none, ...[o.client, o.username, o.password].flatMap((text) => (text === undefined ? [] : field(text)))]))
		}
		this.socket.onmessage = ({ data }) => this.take(new Uint8Array(data as ArrayBuffer))
		this.socket.onclose = () => this.end(new Ended())
		this.timers.push(setTimeout(() => this.end(new Ended()), timeout))
	}

	subscribe = (filter: string, qos: number) => this.request((id) => packet(Packet.Subscribe, 2, [...two(id), ...this.none, ...field(filter), qos]))
	unsubscribe = (filter: string) => this.request((id) => packet(Packet.Unsubscribe, 2, [...two(id), ...this.none, ...field(filter)]))

	/** Publishes a message, and waits until the broker has processed it. For QoS 1 it returns the reason code of the acknowledgment. */
	async publish({ topic, payload, qos, retain }: Message): Promise<number> {
		const form = (id: number[]) => packet(Packet.Publish, (qos << 1) | Number(retain), [...field(topic), ...id, ...this.none], payload)
		if (qos) return this.request((id) => form(two(id)))
		this.send(form([]))
		return this.ping() // a broker that rejects the packet closes the connection instead of answering
	}

	// PINGRESP has no packet identifier, so the pings are counted downwards from -1.
	private ping = () => this.request(() => packet(Packet.PingReq, 0, []), --this.lastPing)

	close() {
		if (this.over) return
		if (this.socket.readyState === WebSocket.OPEN) this.send(packet(Packet.Disconnect, 0, []))
		this.end()
	}

	private send(data: Uint8Array<ArrayBuffer>) {
		if (this.socket.readyState !== WebSocket.OPEN) throw new Ended()
		this.socket.send(data)
	}

	private request(form: (id: number) => Uint8Array<ArrayBuffer>, id = (this.lastID = (this.lastID % 65535) + 1)): Promise<number> {
		return new Promise((resolve, reject) => {
			const timer = setTimeout(() => answer.failed(new Ended()), timeout)
			const settle = () => (clearTimeout(timer), this.waiting.delete(id))
			const answer = {
				done: (code: number, reasonString: string) => (settle(), code < 128 ? resolve(code) : reject(new Ended(code, reasonString))),
				failed: (fault: Error) => (settle(), reject(fault)),
			}
			this.waiting.set(id, answer)
			this.send(form(id))
		})
	}

	private end(reason?: Ended) {
		if (this.over) return
		this.over = true
		this.timers.forEach(clearTimeout)
		this.socket.close()
		for (const { failed } of [...this.waiting.values()]) failed(reason ?? new Ended())
		this.o.on.end(reason)
	}

	/** Handles received bytes, which may hold a partial packet or several packets. */
	private take(data: Uint8Array<ArrayBuffer>) {
		const all = new Uint8Array(this.rest.length + data.length)
		all.set(this.rest)
		all.set(data, this.rest.length)
		const reader = new Reader(all)
		let done = 0
		try {
			while (reader.left && !this.over) {
				let first, size
				try {
					first = reader.byte()
					size = reader.varint()
				} catch {
					break // the fixed header is incomplete
				}
				if (size > reader.left) break
				this.read(first, new Reader(reader.bytes(size)))
				done = reader.at
			}
		} catch (fault) {
			this.end(new Ended(undefined, (fault as Error).message))
		}
		this.rest = all.slice(done)
	}

	private read(first: number, p: Reader) {
		const five = this.o.version === 5
		switch (first >> 4) {
			case Packet.ConnAck: {
				p.byte()
				const code = p.byte()
				const reasonString = five && p.left ? p.reason() : ''
				if (code) return this.end(new Ended(code, reasonString))
				this.timers.forEach(clearTimeout)
				this.timers = [setInterval(() => this.ping().catch(() => this.end(new Ended())), keepAlive * 900)]
				return this.ready()
			}
			case Packet.Publish: {
				const qos = (first >> 1) & 3
				const topic = p.text()
				const id = qos ? p.number(2) : 0
				if (five) p.reason()
				this.o.on.message({ topic, payload: p.bytes(p.left).slice(), qos, retain: !!(first & 1) })
				if (qos) this.send(packet(Packet.PubAck, 0, two(id)))
				return
			}
			case Packet.PubAck: {
				const answer = this.waiting.get(p.number(2))
				const code = p.left ? p.byte() : 0
				return answer?.done(code, p.left ? p.reason() : '')
			}
			case Packet.SubAck:
			case Packet.UnsubAck: {
				const answer = this.waiting.get(p.number(2))
				const reasonString = five ? p.reason() : ''
				return answer?.done(p.left ? p.byte() : 0, reasonString)
			}
			case Packet.PingResp:
				return this.waiting.get(--this.lastPong)?.done(0, '')
			case Packet.Disconnect:
				return this.end(new Ended(p.left ? p.byte() : 0, p.left ? p.reason() : ''))
		}
	}
}
