package authredis

import (
	"errors"
	"testing"
)

func TestChooseMaster(t *testing.T) {
	failed := errors.New("timeout")
	says := func(master string, epoch int64, quorum bool, err error) *sentinel {
		return &sentinel{last: opinion{master: master, epoch: epoch, quorum: quorum}, err: err}
	}
	for name, c := range map[string]struct {
		known []*sentinel
		want  string
	}{
		"the highest epoch":         {[]*sentinel{says("a", 0, true, nil), says("a", 0, true, nil), says("b", 1, true, nil)}, "b"},
		"only the minority answers": {[]*sentinel{says("a", 0, false, nil), says("b", 1, true, failed)}, "b"},
		"a new group":               {[]*sentinel{says("c", 0, true, nil), says("b", 7, true, failed)}, "c"},
		"no epochs":                 {[]*sentinel{says("a", 0, false, nil), says("b", 0, false, nil), says("b", 0, false, nil)}, "b"},
		"a tie":                     {[]*sentinel{says("b", 0, false, nil), says("a", 0, false, nil)}, "a"},
		"no answer":                 {[]*sentinel{says("", 0, false, failed)}, "a"},
	} {
		if got := chooseMaster(c.known, "a"); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
