package eventalarm

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAlarmEndsAfterItsLifetime(t *testing.T) {
	e, err := engine.New(engine.Options{Node: "n"})
	testkit.Must(t, err)
	s := New(e)
	defer s.Close()
	began := time.Now()
	s.Raise(alarm.ScriptErrors.NewFor("a.lua", "it has failed"))
	if s.expire(began.Add(alarm.ScriptErrors.Lifetime / 2)); len(e.Alarms().List()) != 1 {
		t.Error("the alarm ends early")
	}
	if s.expire(time.Now().Add(2 * alarm.ScriptErrors.Lifetime)); len(e.Alarms().List()) != 0 {
		t.Error("the alarm does not end")
	}
}
