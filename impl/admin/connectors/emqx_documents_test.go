package connectors

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

func TestPasswordThatIsANumberIsMasked(t *testing.T) {
	stored := Document{"password": 123456.0, "pool_size": 8.0}
	shown := masked(stored)
	if shown["password"] != config.Stars || shown["pool_size"] != 8.0 {
		t.Errorf("got %v, want only the password masked", shown)
	}
	if restored, err := withSecretsOf(shown, stored); err != nil || restored.Text("password") != "123456" {
		t.Errorf("got %v and %v, want the stored password", restored, err)
	}
}
