package sink

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// option is the QoS or the retain flag of an MQTT sink: a constant, or a single placeholder.
type option[T any] struct {
	key         string
	constant    T
	placeholder rulesql.Part
	varies      bool
	parse       func(string) (T, error)
}

func newOption[T any](key, text string, parse func(string) (T, error)) (o option[T], err error) {
	o.key, o.parse = key, parse
	if o.placeholder, o.varies = parseTemplate(strings.TrimSpace(text)).sole(); !o.varies {
		o.constant, err = parse(strings.TrimSpace(text))
	}
	return o, err
}

func checkOption[T any](parse func(string) (T, error)) func(string) error {
	return func(text string) error {
		if _, err := newOption("", text, parse); err != nil {
			return fmt.Errorf("%w, or a single placeholder", err)
		}
		return nil
	}
}

// of returns the option for a row. A missing value gives the zero value, as in EMQX.
func (o option[T]) of(r *queuedRow) (value T, err error) {
	if !o.varies || r.example || isMissing(r.value(o.placeholder)) {
		return o.constant, nil
	}
	text := r.Format(r.value(o.placeholder))
	if value, err = o.parse(text); err != nil {
		return value, fmt.Errorf("%s %w, not %.40q", o.key, err, text)
	}
	return value, nil
}

func parseQoS(text string) (packet.QoS, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > 2 {
		return 0, errors.New("must be 0, 1 or 2")
	}
	return packet.QoS(n), nil
}

func parseRetain(text string) (bool, error) {
	switch strings.ToLower(text) {
	case "on", "true", "yes":
		return true, nil
	case "off", "false", "no":
		return false, nil
	}
	return false, errors.New("must be on, off, true or false")
}
