package schema

import (
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// A repeat is an earlier value of a field that occurs more than once in an object. The converted instance has the last value.
type repeat struct {
	object map[string]any
	key    string
	value  any
	nested []repeat // those within value
}

// collectRepeats adds the observed earlier values of v, whose converted form is object, to c.repeats.
func (c *checker) collectRepeats(v rulesql.Value, object map[string]any, observed *view, depth int) error {
	for key, earlier := range v.Shadowed() {
		field := observed.field(key)
		if field == nil || field == present {
			continue
		}
		outer := c.repeats
		c.repeats = nil
		value, err := c.toInstance(earlier, field, depth+1)
		if err != nil {
			return err
		}
		c.repeats = append(outer, repeat{object, key, value, c.repeats})
	}
	return nil
}

// checkRepeats checks the instance with each earlier value in turn, and then with all first values, as some parsers read it.
// Each check is charged to the budget.
func (c *checker) checkRepeats(instance any) error {
	if err := c.checkEach(instance, c.repeats); err != nil {
		return err
	}
	putFirstValues(c.repeats)
	if err := c.Validate(instance); err != nil {
		return fmt.Errorf("with the first values of its repeated fields: %w", closestCause(err))
	}
	return nil
}

func (c *checker) checkEach(instance any, repeats []repeat) error {
	for _, r := range repeats {
		last := r.object[r.key]
		r.object[r.key] = r.value
		if err := c.Validate(instance); err != nil {
			return fmt.Errorf("the field %.60q is repeated, and an earlier value is invalid: %w", r.key, closestCause(err))
		}
		if err := c.checkEach(instance, r.nested); err != nil {
			return err
		}
		r.object[r.key] = last
	}
	return nil
}

func putFirstValues(repeats []repeat) {
	for _, r := range slices.Backward(repeats) {
		r.object[r.key] = r.value
		putFirstValues(r.nested)
	}
}
