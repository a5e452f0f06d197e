package controlsocket

import "testing"

func TestSocketNameIsNeverAbstract(t *testing.T) {
	if name, _, err := ShortName("@data/ctl.sock"); name != "./@data/ctl.sock" {
		t.Errorf("got %q, %v", name, err)
	}
}
