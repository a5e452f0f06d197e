// Package durability tests that whatever a node has acknowledged with PUBACK, PUBREC or SUBACK survives kills, power
// losses and disk faults. Its clients record every acknowledgement and delivery in a ledger. They also keep their own
// MQTT session state, so any loss is the broker's. README.md lists what is covered.
//
// The suite shares no code with the broker. It runs either the lacewing command or child, a node with fault injection.
// Package lossyfs simulates power loss, and command mutants proves that the tests can fail.
package durability
