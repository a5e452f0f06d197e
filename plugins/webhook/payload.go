package webhook

import "encoding/base64"

// encode encodes a payload as web.hook.encode_payload specifies.
func encode(encoding string, payload []byte) string {
	switch encoding {
	case "base64":
		return base64.StdEncoding.EncodeToString(payload)
	case "base62":
		return base62(payload)
	}
	return string(payload)
}

// base62 is the encoding of EMQ X. It uses the digits of base64, with 9A, 9B and 9C in place of the last three.
// Leftover bits at the end form a digit without padding.
func base62(payload []byte) string {
	const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz012345678"
	out := make([]byte, 0, len(payload)*3/2+2)
	held, bits := 0, 0
	for _, b := range payload {
		held, bits = held<<8|int(b), bits+8
		for bits >= 6 {
			bits -= 6
			d := held >> bits
			if d >= len(digits) {
				out, d = append(out, '9'), d-len(digits)
			}
			out = append(out, digits[d])
			held &= 1<<bits - 1
		}
	}
	if bits > 0 {
		out = append(out, digits[held])
	}
	return string(out)
}
