package rulesql

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"math/big"
	"slices"
	"time"

	"github.com/itchyny/gojq"
)

// The time that all calls of jq in one statement may take for one input, unless the first call names another, and the
// most that it may name.
const (
	defaultJQTimeout = time.Second
	maxJQTimeout     = 10 * time.Second
)

var errJQTime = errors.New("the program exceeded its time limit")

// prepareJQ checks the program, which must be a literal so that a client cannot supply one.
func prepareJQ(args []expr) (any, error) {
	c, ok := args[0].(*constant)
	if !ok || c.Kind() != String {
		return nil, errors.New("the program must be a string literal")
	}
	_, err := compileJQ(c.s)
	return nil, err
}

// compileJQ compiles a program that has no access to the environment, to files or to further inputs.
func compileJQ(program string) (*gojq.Code, error) {
	query, err := gojq.Parse(program)
	if err != nil {
		return nil, err
	}
	return gojq.Compile(query)
}

// runJQ has a worker process run the program.
func runJQ(a args) Value {
	a.e.mayBeSlow()
	input := a.v[1]
	if input.Kind() == String {
		input = a.json(1)
	} else if input.Kind() == Undefined {
		a.wrongType(1, "a JSON value")
	}
	e := a.e
	if !e.usedJQ {
		e.usedJQ, e.jqTime = true, defaultJQTimeout
		if a.has(2) {
			e.jqTime = min(time.Duration(a.count(2, 1))*time.Millisecond, maxJQTimeout)
		}
	}
	outputs, took, err := callJQ(jqCall{a.str(0), input, e.jqTime, e.work + e.withheld})
	if err != nil {
		failf("jq: %w", err)
	}
	e.jqTime -= took
	return outputs
}

// evaluateJQ runs a call in a worker process, and returns the array of its outputs.
func evaluateJQ(code *gojq.Code, c jqCall) (_ Value, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case evalError:
			err = r.error
		default:
			panic(r)
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	e := &Evaluator{work: c.work}
	var results []Member
	for outputs := code.RunWithContext(ctx, toJQ(c.input)); ; {
		x, more := outputs.Next()
		if halt, halted := x.(*gojq.HaltError); !more || halted && halt.Value() == nil {
			return newContainer(Array, results), nil
		}
		if ctx.Err() != nil {
			return Value{}, errJQTime
		}
		if err, failed := x.(error); failed {
			failf("%.200s", err.Error())
		}
		results = append(results, Member{Value: fromJQ(e, x, 0)})
	}
}

func toJQ(v Value) any {
	switch v.Kind() {
	case Bool:
		return v.Bool()
	case Int, Float:
		if i := int(v.Int()); v.Kind() == Int && int64(i) == v.Int() {
			return i
		}
		return json.Number(appendJSON(nil, v, false))
	case String:
		return v.s
	case Array:
		list := make([]any, 0, v.Len())
		for _, element := range v.Members() {
			list = append(list, toJQ(element))
		}
		return list
	case Object:
		object := make(map[string]any, v.Len())
		for key, member := range v.Members() {
			object[key] = toJQ(member)
		}
		return object
	}
	return nil
}

func fromJQ(e *Evaluator, x any, depth int) Value {
	e.spend(nodeCost)
	if depth > MaxJSONDepth {
		failf("the result is nested more than %d levels deep", MaxJSONDepth)
	}
	switch x := x.(type) {
	case bool:
		return BoolValue(x)
	case int:
		return IntValue(int64(x))
	case float64:
		if x == math.Trunc(x) && math.Abs(x) < 1e17 { // jq prints such a number without a fraction
			return IntValue(int64(x))
		}
		if math.IsInf(x, 0) || math.IsNaN(x) {
			failf("the result is not a finite number")
		}
		return FloatValue(x)
	case json.Number:
		return decode(x.String(), nil)
	case *big.Int:
		return decode(x.String(), nil)
	case string:
		e.spend(len(x))
		return StringValue(x)
	case []any:
		members := make([]Member, len(x))
		for i, element := range x {
			members[i].Value = fromJQ(e, element, depth+1)
		}
		return newContainer(Array, members)
	case map[string]any:
		members := make([]Member, 0, len(x))
		for _, key := range slices.Sorted(maps.Keys(x)) {
			e.spend(len(key))
			members = append(members, Member{key, fromJQ(e, x[key], depth+1)})
		}
		return newContainer(Object, members)
	}
	return NullValue()
}
