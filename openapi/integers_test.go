package openapi

import "testing"

func TestNormalizeIntegers(t *testing.T) {
	for in, want := range map[string]string{
		`{"qos":1.0,"a":[2.00, -3e0,1.5E3,10e-1,0.0,0e99999999999]}`: `{"qos":1,"a":[2, -3,1500,1,0,0]}`,
		`9007199254740993.0`:                            `9007199254740993`,
		`[1.5,1e-1,1e19,1e999999999999,100,true,false]`: "",
		`{"1.0":"2.0 \" 3.0 \\","b":4.0}`:               `{"1.0":"2.0 \" 3.0 \\","b":4}`,
	} {
		if want == "" {
			want = in
		}
		if got := string(NormalizeIntegers([]byte(in))); got != want {
			t.Errorf("%s: got %s, want %s", in, got, want)
		}
	}
}
