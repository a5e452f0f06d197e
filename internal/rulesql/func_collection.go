package rulesql

import (
	"math/rand/v2"
	"os"
	"strings"
	"uuid"
)

var collectionFunctions = map[string]*function{
	"nth":    cheap(2, 2, func(a args) Value { return a.element(1, a.count(0, 1)) }),
	"first":  cheap(1, 1, func(a args) Value { return a.element(0, 1) }),
	"last":   cheap(1, 1, func(a args) Value { return a.element(0, max(a.v[0].Len(), 1)) }),
	"length": cheap(1, 1, func(a args) Value { return IntValue(int64(a.of(0, Array).Len())) }),
	"sublist": cheap(2, 3, func(a args) Value {
		last, start := len(a.v)-1, 0
		if a.has(2) {
			start = a.count(0, 1) - 1
		}
		members := a.of(last, Array).members()
		members = members[min(start, len(members)):]
		return a.e.built(Array, members[:min(a.count(last-1, 0), len(members))])
	}),
	"contains": cheap(2, 2, func(a args) Value {
		for _, element := range a.of(1, Array).Members() {
			a.e.spend(scalarSize)
			if a.e.identical(a.v[0], element) {
				return BoolValue(true)
			}
		}
		return BoolValue(false)
	}),

	"map_get":  selecting(cheap(2, 3, func(a args) Value { return getField(a, a.dottedKey()) })),
	"mget":     selecting(cheap(2, 3, func(a args) Value { return getField(a, []step{{key: a.str(0)}}) })),
	"map_put":  selecting(cheap(3, 3, func(a args) Value { return a.e.put(a.object(2), a.dottedKey(), a.v[1]) })),
	"mput":     selecting(cheap(3, 3, func(a args) Value { return a.e.put(a.object(2), []step{{key: a.str(0)}}, a.v[1]) })),
	"map_new":  cheap(0, 0, func(args) Value { return ObjectValue() }),
	"map":      cheap(1, 1, func(a args) Value { return a.object(0) }),
	"map_size": cheap(1, 1, func(a args) Value { return IntValue(int64(a.object(0).Len())) }),

	"map_keys":   listFields(func(key string, _ Value) Value { return StringValue(key) }),
	"map_values": listFields(func(_ string, v Value) Value { return v }),
	"map_to_entries": listFields(func(key string, v Value) Value {
		return newContainer(Object, []Member{{"key", StringValue(key)}, {"value", v}})
	}),

	"json_decode": cheap(1, 1, func(a args) Value { return a.json(0) }),
	"json_encode": fn(1, 1, func(a args) Value {
		v, _ := a.v[0].encodeBinaryFields()
		a.check(v.CheckText("the argument"))
		return StringValue(string(appendJSON(nil, v, a.e.UndefinedAsText)))
	}),
}

// element returns element n, counted from 1, of the array in argument i.
func (a args) element(i, n int) Value {
	if length := a.of(i, Array).Len(); n > length {
		a.failf("an array of length %d has no element %d", length, n)
	}
	return a.v[i].Index(n - 1)
}

// json decodes a string.
func (a args) json(i int) Value {
	v := a.e.enter(a.of(i, String))
	if v.Kind() == Undefined {
		a.failf("argument %d is %v", i+1, explainJSON(a.v[i].s))
	}
	return v
}

// object returns an object, which may be given as JSON text.
func (a args) object(i int) Value {
	v := a.e.enter(a.v[i])
	if v.Kind() != Object {
		a.wrongType(i, "an object or its JSON text")
	}
	return v
}

// dottedKey splits the first argument into the steps of a path.
func (a args) dottedKey() (steps []step) {
	a.e.spend(len(a.str(0)))
	for key := range strings.SplitSeq(a.str(0), ".") {
		if steps = append(steps, step{key: key}); len(steps) > MaxDepth {
			a.failf("the key has more than %d parts", MaxDepth)
		}
	}
	return steps
}

func getField(a args, steps []step) Value {
	v := a.v[1]
	for _, s := range steps {
		a.e.spend(len(s.key))
		v = a.e.enter(v).Member(s.key)
	}
	if v.Kind() == Undefined && a.has(2) {
		return a.v[2]
	}
	return v
}

// listFields returns a function that makes an array from the fields of an object, in the order of their keys.
func listFields(element func(key string, v Value) Value) *function {
	return fn(1, 1, func(a args) Value {
		object := a.object(0)
		members := make([]Member, object.Len())
		for i, key := range a.e.sortedKeys(object) {
			members[i].Value = element(key, object.Member(key))
		}
		return newContainer(Array, members)
	})
}

// contextFunctions read the input or the node's environment.
var contextFunctions = map[string]*function{
	"random":            cheap(0, 0, func(args) Value { return FloatValue(rand.Float64()) }),
	"uuid_v4":           fn(0, 0, func(args) Value { return StringValue(uuid.NewV4().String()) }),
	"uuid_v4_no_hyphen": fn(0, 0, func(args) Value { return StringValue(strings.ReplaceAll(uuid.NewV4().String(), "-", "")) }),
	"getenv":            fn(1, 1, func(a args) Value { return StringValue(os.Getenv("EMQXVAR_" + a.str(0))) }),

	"qos": inputField("qos"), "clientid": inputField("clientid"), "username": inputField("username"),
	"msgid": inputField("id"), "peerhost": inputField("peerhost"), "clientip": inputField("peerhost"),
	"flags": cheap(0, 0, func(a args) Value { return a.flags() }),
	"flag":  cheap(1, 1, func(a args) Value { return a.flags().Member(a.str(0)) }),
	"topic": fn(0, 1, func(a args) Value {
		topic := a.e.field("topic")
		if !a.has(0) || topic.Kind() != String {
			return topic
		}
		a.e.spend(len(topic.s))
		n := a.count(0, 1)
		for level := range strings.SplitSeq(topic.s, "/") {
			if n--; n == 0 {
				return StringValue(level)
			}
		}
		a.failf("the topic has no level %d", a.int(0))
		return Value{}
	}),
}

// inputField returns a function that reads a field by its name in dialect 5.
func inputField(name string) *function {
	return cheap(0, 0, func(a args) Value { return a.e.in.Field(name, 5) })
}

func (a args) flags() Value {
	if flags := a.e.field("flags"); flags.Kind() == Object {
		return flags
	}
	return ObjectValue()
}
