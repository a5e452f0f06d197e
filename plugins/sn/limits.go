package sn

import "time"

// Limits without a key.
const (
	maxDatagram = 65_507          // bytes that UDP carries over IPv4
	maxData     = maxDatagram - 9 // bytes behind the longest header of PUBLISH or REGISTER
	overhead    = 192             // bytes that a message or an entry is charged beyond its text

	maxWillExchangeBytes = 4 << 20   // of all unfinished CONNECTs
	maxWillBytes         = 16 << 20  // of all wills that are kept for a next connection
	maxInboxBytes        = 128 << 10 // of a device that the engine holds
	maxRequests          = 64        // of a device, that the engine has not answered
	maxHistory           = 64        // requests of a device whose copies are recognised
	maxSearches          = 100       // that are answered in a second
	maxTurn              = 256       // packets for one device before others are served

	willStepTimeout = 10 * time.Second // for each step of a CONNECT with a will
	duplicateWindow = 5 * time.Second  // that a copy may be late; less than devices wait before they repeat [7.2]
	lingerTime      = 2 * time.Second  // that a device stays awake for a message that the store holds up
	loginPause      = time.Second      // after the client for QoS -1 was refused
)

// Reasons for PacketSocket.Drop.
const (
	dropMalformed    = "malformed"
	dropNotConnected = "not_connected"
	dropUnexpected   = "unexpected"
	dropDuplicate    = "duplicate"
	dropRefused      = "refused"
	dropCongestion   = "congestion"
	dropBadTopic     = "bad_topic"
	dropQoSMinusOne  = "qos3_off"
	dropSearchRate   = "search_rate"
	dropDialogues    = "dialogues_full"
	dropWills        = "wills_full"
	dropTopics       = "topics_full"
	dropQueue        = "queue_full"
	dropTooLarge     = "too_large"
	dropRejected     = "rejected"
	dropUnanswered   = "unanswered"
	dropUnproven     = "unproven"
	dropUnsent       = "unsent"
)
