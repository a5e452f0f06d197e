package manifest

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"
)

// undoTimeout limits the restoring of access rules, which also follows an interrupt.
const undoTimeout = 30 * time.Second

// undoGrants restores the access rules after a failed run, because new rules may rely on a restriction that the run did not reach.
// It reports each outcome to w, and returns how many of the changes made it has undone.
//
// Once the listeners or a permissive setting have changed, the new rules stay. The file's restrictions are in effect by then, and
// those changes may in turn rely on the new rules.
func (p *Plan) undoGrants(ctx context.Context, made []Change, w io.Writer) (undone int) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	mayRelyOnRules := func(c Change) bool { return c.phase == phaseListeners || c.phase >= phaseGrants }
	for _, c := range slices.Backward(made) {
		if !c.mayGrant {
			continue
		}
		var reason string
		if slices.ContainsFunc(made, mayRelyOnRules) {
			reason = "later changes may rely on them"
		} else if c.undo == nil {
			reason = "a node that lacks its ACL file would get the built-in rules"
		} else if err := c.undo(ctx); err != nil {
			reason = "the previous ones cannot be restored: " + p.planner.hideSecrets(err)
		} else {
			fmt.Fprintf(w, "undone: %s %s, because the new rules may allow more than the previous ones\n", c.Action, c.Subject())
			undone++
			continue
		}
		fmt.Fprintf(w, "the new %s may allow more than the previous ones, and stay in effect because %s\n", c.Subject(), reason)
	}
	return undone
}

// onlyTightens reports whether after is before with rules added that deny, or rules removed that allow. The first matching rule
// decides, so such a list allows nothing new.
func onlyTightens(before, after []string, denies func(rule string) bool) bool {
	for len(before)+len(after) > 0 {
		switch {
		case len(before) > 0 && len(after) > 0 && before[0] == after[0]:
			before, after = before[1:], after[1:]
		case len(after) > 0 && denies(after[0]) && !slices.Contains(before, after[0]):
			after = after[1:]
		case len(before) > 0 && !denies(before[0]):
			before = before[1:]
		default:
			return false
		}
	}
	return true
}
