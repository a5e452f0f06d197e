package raftstore

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
)

// singlePass accepts the same texts as [json.Unmarshal], but does not validate a text before it decodes it.
var singlePass = jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))

// unmarshal is [json.Unmarshal], but faster for credentials, which take most of the time of a start. See BenchmarkReadCredentials.
func unmarshal(text []byte, into any) error {
	switch into.(type) {
	case *Credential, *putCredentials:
		return jsonv2.Unmarshal(text, into, singlePass)
	}
	return json.Unmarshal(text, into)
}
