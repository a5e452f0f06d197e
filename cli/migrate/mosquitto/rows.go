package mosquitto

import "github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"

func (r *reader) whole(kind inventory.Kind, name string, n int, why string) {
	r.count(inventory.Row{Kind: kind, Name: name, Result: inventory.Whole, Why: why}, n)
}

func (r *reader) changed(kind inventory.Kind, name string, n int, why, todo string) {
	r.count(inventory.Row{Kind: kind, Name: name, Result: inventory.Changed, Why: why, Todo: todo}, n)
}

func (r *reader) left(kind inventory.Kind, name string, n int, why, todo string) {
	r.count(inventory.Row{Kind: kind, Name: name, Result: inventory.Left, Why: why, Todo: todo}, n)
}

// missing records something that a migration needs, and that cannot be read or imported.
func (r *reader) missing(kind inventory.Kind, name string, n int, why, todo string) {
	r.count(inventory.Row{Kind: kind, Name: name, Result: inventory.Left, Why: why, Todo: todo, Missing: true}, n)
}

// mistake records a line that has no effect because it is not valid.
func (r *reader) mistake(name, why, todo string) {
	r.count(inventory.Row{Kind: inventory.Settings, Name: name, Result: inventory.Left, Why: why, Todo: todo, IsMistake: true}, 1)
}

// open records a restriction that a node cannot enforce.
func (r *reader) open(kind inventory.Kind, name string, result inventory.Result, why, todo string) {
	r.count(inventory.Row{Kind: kind, Name: name, Result: result, Why: why, Todo: todo, Open: true}, 1)
}

// elsewhere records that this source does not cover the given kinds.
func (r *reader) elsewhere(why, todo string, kinds ...inventory.Kind) {
	for _, kind := range kinds {
		r.count(inventory.Row{Kind: kind, Name: "mosquitto", Result: inventory.Left, Why: why, Todo: todo, Elsewhere: true}, 0)
	}
}

func (r *reader) unreadable(kind inventory.Kind, name string, err error) {
	r.missing(kind, name, 1, "cannot be read: "+err.Error(), "put an intact copy next to mosquitto.conf, or run this command as a user who can read it")
}

// count adds n to a row, and creates the row if necessary.
func (r *reader) count(row inventory.Row, n int) {
	i, ok := r.rows[row]
	if !ok {
		i = len(r.inv.Rows)
		r.rows[row] = i
		r.inv.Rows = append(r.inv.Rows, row)
	}
	r.inv.Rows[i].Count += n
}

// manyRows is the plan length above which users and clients are only counted, not listed by name.
const manyRows = 150

// rowName returns the row name for a single user or client: its own name, or "others" if the plan is already long.
func (r *reader) rowName(name string) string {
	if len(r.inv.Rows) >= manyRows {
		return "others"
	}
	return name
}
