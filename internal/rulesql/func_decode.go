package rulesql

import (
	"encoding/base64"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

var decodingFunctions = map[string]*function{
	"cbor_decode":    fn(1, 1, func(a args) Value { return decodeCBOR(a, a.str(0)) }),
	"msgpack_decode": fn(1, 1, func(a args) Value { return decodeMessagePack(a, a.str(0)) }),
	"spb_decode":     fn(1, 1, func(a args) Value { return newSparkplug(a).decode(a.str(0)) }),
	"spb_metrics":    fn(1, 1, func(a args) Value { return newSparkplug(a).metrics(a.str(0)) }),
	"spb_samples":    fn(1, 1, func(a args) Value { return newSparkplug(a).samples(a.str(0)) }),
	"schema_decode": fn(2, 3, func(a args) Value {
		schema, messageType := a.findSchema()
		v, err := schema.Decode(a.v[1], messageType, a.e.timedSpend())
		a.check(err)
		return v
	}),
	"schema_check": fn(2, 3, func(a args) Value {
		schema, messageType := a.findSchema()
		return BoolValue(checkData(schema, a.v[1], messageType, a.e.timedSpend()) == nil)
	}),
}

// MaxDecodedDepth is the deepest nesting that is accepted in a binary format, and in JSON that is checked against a schema.
const MaxDecodedDepth = 32

// valueCost is the work of building one decoded value, which may take a single byte in the input.
const valueCost = 48

// Catalog is an [Input] that also knows what is needed to decode its payload.
type Catalog interface {
	// Birth returns the birth certificate that describes the Sparkplug metrics of the input, or nil. If quick is set, the
	// error may be [ErrSlow]. An [UnknownBirth] does not fail the statement.
	Birth(quick bool) (*Birth, error)
	// ReportUnknownMetric is called with the reason why a metric of the input has no name or no value. The reason quotes nothing
	// from the payload. It is not called if Evaluator.Warn is set.
	ReportUnknownMetric(reason string)
	// Schema returns the named schema, or nil.
	Schema(name string) Schema
}

// Schema describes valid payloads. It is safe for concurrent use.
type Schema interface {
	// CheckType returns an error unless messageType, which may be empty, is valid for Decode.
	CheckType(messageType string) error
	// Decode returns the content of data, or why it does not match the schema. It reports its work to spend, which panics at
	// the limit.
	Decode(data Value, messageType string, spend func(units int)) (Value, error)
}

// addSchemaUse records the arguments of a function that takes a schema.
func (s *Statement) addSchemaUse(arguments []expr) {
	name, ok := arguments[0].(*constant)
	if !ok {
		return
	}
	use := SchemaUse{Name: name.Str()}
	if len(arguments) > 2 {
		if messageType, ok := arguments[2].(*constant); ok {
			use.MessageType = messageType.Str()
		} else {
			use.TypeVaries = true
		}
	}
	if !slices.Contains(s.Schemas, use) {
		s.Schemas = append(s.Schemas, use)
	}
}

// findSchema returns the schema and the type that the arguments name, or fails the evaluation.
func (a args) findSchema() (schema Schema, messageType string) {
	if c, ok := a.e.in.(Catalog); ok {
		schema = c.Schema(a.str(0))
	}
	if schema == nil {
		a.failf("there is no schema %s: create it with lacewing ctl schemas add", excerpt(a.str(0)))
	}
	if a.has(2) {
		messageType = a.str(2)
	}
	a.check(schema.CheckType(messageType))
	return schema, messageType
}

// A checker is a Schema that can check data with less work than decoding takes.
type checker interface {
	Check(data Value, messageType string, spend func(units int)) error
}

// An ambiguousChecker is a Schema of a format in which a field can have several values, and parsers differ in which one they take.
type ambiguousChecker interface {
	// CheckAllValues returns an error if any of those values does not match. A statement reads only the last one.
	CheckAllValues(data Value, spend func(units int)) error
}

func checkData(s Schema, data Value, messageType string, spend func(int)) error {
	if c, ok := s.(checker); ok {
		return c.Check(data, messageType, spend)
	}
	_, err := s.Decode(data, messageType, spend)
	return err
}

// quickTime is how long a schema may take in a quick run. Its units of work only estimate what a library does.
const quickTime = 3 * time.Millisecond

// timedSpend returns e.spend, which in a quick run also gives up after quickTime.
func (e *Evaluator) timedSpend() func(units int) {
	const stride = 64 // calls between two readings of the clock, so that a small payload needs none
	calls, start := 0, time.Time{}
	return func(units int) {
		e.spend(units)
		calls++
		switch {
		case !e.Quick || calls%stride != 0:
		case start.IsZero():
			start = time.Now()
		case time.Since(start) > quickTime:
			e.mayBeSlow()
		}
	}
}

// catch is deferred, and turns the early end of an evaluation into an error.
func catch(err *error) {
	switch r := recover().(type) {
	case nil:
	case evalError:
		*err = r.error
	default:
		panic(r)
	}
}

func asString(payload []byte) string { return unsafe.String(unsafe.SliceData(payload), len(payload)) }

// withBudget calls f outside a statement, with the limits of a statement that reads payload.
func withBudget(name string, payload []byte, quick bool, f func(a args, payload string) error) (err error) {
	defer catch(&err)
	e := &Evaluator{Quick: quick}
	e.begin(MaxWork + payloadAllowance*len(payload))
	return f(args{e: e, call: &call{name: name}}, asString(payload))
}

var errTooComplex = errors.New("the payload is too large or too complex to check")

// Validate returns an error unless a payload matches a schema within the limits of a statement. If quick is set, the error may
// be [ErrSlow].
func Validate(s Schema, payload []byte, messageType string, quick bool) error {
	_, err := validate(s, payload, messageType, quick, 0)
	return err
}

// A QuickLimit learns from the slow checks of one schema which payloads are too long for a quick attempt. It follows the valid payload
// with the least work for each byte, so a client with expensive payloads cannot make the payloads of others wait. The zero value is
// ready for use, and safe for concurrent use.
type QuickLimit struct{ bytes atomic.Int64 }

// IsExceededBy reports whether a quick attempt to check payload would probably end with [ErrSlow].
func (l *QuickLimit) IsExceededBy(payload []byte) bool {
	limit := l.bytes.Load()
	return limit > 0 && int64(len(payload)) > limit
}

func (l *QuickLimit) learn(payload []byte, work int) {
	limit := int64(len(payload)) * quickWork / int64(max(work, 1))
	for old := l.bytes.Load(); limit > old && !l.bytes.CompareAndSwap(old, limit); {
		old = l.bytes.Load()
	}
}

// ValidateInTurn is like Validate without quick, but first waits for its turn. It is for a payload that has caused [ErrSlow], or that
// exceeds limit.
func ValidateInTurn(s Schema, payload []byte, messageType string, limit *QuickLimit) (err error) {
	var work int
	turn := InTurn(func(allowance int64) bool {
		work, err = validate(s, payload, messageType, false, allowance)
		return err != ErrSlow
	})
	turn.Release()
	if err == nil {
		limit.learn(payload, work)
	}
	return err
}

var validators = sync.Pool{New: func() any { return new(Evaluator) }}

func validate(s Schema, payload []byte, messageType string, quick bool, allowance int64) (work int, _ error) {
	e := validators.Get().(*Evaluator)
	e.Quick, e.Allowance = quick, allowance
	mismatch, err := e.check(s, payload, messageType)
	work = e.granted - e.work
	e.Reset(nil)
	validators.Put(e)
	switch err {
	case nil:
		return work, mismatch
	case ErrSlow:
		return work, err
	}
	return work, errTooComplex
}

// check returns why a payload does not match a schema, or the error that has ended the check.
func (e *Evaluator) check(s Schema, payload []byte, messageType string) (mismatch, err error) {
	defer catch(&err)
	e.begin(MaxWork + payloadAllowance*len(payload))
	e.payload = StringValue(asString(payload))
	e.sharePayload()
	if c, ok := s.(ambiguousChecker); ok {
		return c.CheckAllValues(e.payload, e.timedSpend()), nil
	}
	return checkData(s, e.payload, messageType, e.timedSpend()), nil
}

// checkDepth fails if a value lies below too many arrays, objects or messages.
func (a args) checkDepth(depth int) {
	if depth > MaxDecodedDepth {
		a.failf("the data is nested more than %d levels deep", MaxDecodedDepth)
	}
}

// The decoders of all formats convert what JSON cannot express in the same way.

// UnsignedValue returns an integer, which is quoted if it is too large for a signed one.
func UnsignedValue(n uint64) Value {
	if n > math.MaxInt64 {
		return QuotedUint(n)
	}
	return IntValue(int64(n))
}

// DoubleValue returns a float, or null for NaN and infinity.
func DoubleValue(f float64) Value {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return NullValue()
	}
	return FloatValue(f)
}

// SingleValue is DoubleValue for the shortest decimal number that f stands for, so 21.7 does not become 21.700000762939453. It
// is for fields that are declared to have 32 bits.
func SingleValue(f float32) Value {
	var digits [24]byte
	short, _ := strconv.ParseFloat(string(strconv.AppendFloat(digits[:0], float64(f), 'e', -1, 32)), 64) // it is a float's text
	return DoubleValue(short)
}

// BytesValue returns bytes in Base64.
func BytesValue(b string) Value { return StringValue(base64.StdEncoding.EncodeToString([]byte(b))) }
