package config

func storeKeys() []Key {
	return []Key{
		{Name: "store.durability", Aliases: []string{"durability"}, Type: Enum, Enum: []string{"fsync", "interval", "off"}, Default: "fsync",
			Doc: "Determines when the node acknowledges a retained message or a message for a persistent session. " +
				"fsync acknowledges once the message is on disk, so it survives a crash and a power loss. interval " +
				"acknowledges once the operating system has the message, so a power loss can lose up to " +
				"store.sync_interval of messages. off does the same but never syncs, so a power loss loses " +
				"whatever the operating system has not yet written."},
		{Name: "store.sync_interval", Type: Duration, Default: "1s", Min: 0.01,
			Doc: "Maximum time until a retained QoS 0 message or a subscriber's acknowledgment is on disk. It also applies to acknowledged messages when store.durability is interval."},
		{Name: "store.ack_delay", Type: Duration, Default: "20ms", Min: 0, Max: 1000, Hot: true,
			Doc: "Maximum time, up to 1s, that a PUBACK waits so that its message shares a disk sync with others. It applies only on a busy node, and only to a connection that has had no response for half a second. 0 syncs each message at once."},
		{Name: "store.volatile", Type: Flag, Default: "false",
			Doc: "Starts the node with an empty store if the files of the store are gone, as on a tmpfs after a reboot. By default, the node takes that for damage and does not start."},
		{Name: "store.max_bytes", Type: Bytesize, Default: auto, Auto: "8GB", Min: 1 << 20,
			Doc: "Maximum disk space for sessions, queues, streams, and retained and delayed messages. auto means half of the space that is free or already used by stores, divided by the number of copies, on the smallest disk that has a copy. It is at most 100 times the memory limit. It is at least 1GB, and at least 8GB if half of the disk holds that for each copy. If that share shrinks, the limit follows it as the queues drain. Above 50%, an alarm names the largest space holders. Above 80%, they drop their oldest messages or reject new ones. At the limit, QoS 1 and 2 messages that must be persisted are rejected with reason code 0x97 until space is freed."},
		{Name: "store.segment_size", Type: Bytesize, Default: "32MB", Min: 64 << 10, Max: 1 << 30,
			Doc: "Largest size of a segment file of the store. A store that holds little uses smaller ones. Disk space is freed one segment at a time."},
		{Name: "store.queue_memory", Type: Bytesize, Default: auto, Auto: "64MB", Min: 0,
			Doc: "Memory for the queues of all persistent sessions and connectors together. Beyond it, their messages move to disk. auto means 64MB, but at most a sixteenth of the memory limit and a thirty-second of store.max_bytes or the disk. 0 keeps all queues in memory, where auto limits each to 64MB and an offline client to 1000 messages."},
		{Name: "mqtt.session.max_queue_bytes", Type: Bytesize, Default: auto, Auto: "64MB", Min: 0, Guards: Nothing,
			Doc: "Maximum total size of the topics, payloads and properties queued for one session, in memory and on disk. With auto, a queue has no limit until the store is nearly full, except for 64MB while it cannot move to disk. mqueue_when_full decides what happens at the limit. 0 means no limit."},
	}
}
