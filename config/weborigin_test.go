package config

import "testing"

func TestWebOrigin(t *testing.T) {
	for text, want := range map[string]string{
		"http://localhost:5173": "http://localhost:5173", "HTTPS://App.Example:443/": "https://app.example",
		"http://[::1]:80": "http://[::1]", "https://app.example:80": "https://app.example:80",
		"*": "", "null": "", "app.example": "", "localhost:5173": "", "https://*.example": "", "https://app.example/ui": "",
		"https://ann@app.example": "", "https://a.example https://b.example": "", "https://bücher.example": "",
	} {
		if got := WebOrigin(text); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
		if err := checkWebOrigins("http://first.example, " + text); (err == nil) != (want != "") {
			t.Errorf("%s in a list: got %v", text, err)
		}
	}
}
