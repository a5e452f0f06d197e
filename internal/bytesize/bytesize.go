// Package bytesize formats numbers of bytes for people.
package bytesize

import "fmt"

// Format returns n with the largest unit of which it has at least ten, such as "880 KB". The units are powers of 1,024, as in
// the configuration. It rounds up, so that an amount that is reported as missing is enough.
func Format(n int64) string {
	for i, unit := range []string{"GB", "MB", "KB"} {
		if size := int64(1) << (30 - 10*i); n >= 10*size {
			return fmt.Sprintf("%d %s", (n-1)/size+1, unit)
		}
	}
	return fmt.Sprintf("%d B", n)
}
