package ctl

import "testing"

func TestEveryCommandBelongsToATask(t *testing.T) {
	for _, c := range Command().Commands() {
		if c.GroupID == "" {
			t.Errorf("the help lists %s under no task; add it to tasks", c.Name())
		}
	}
}
