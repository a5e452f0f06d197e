package rulesql

import (
	"strconv"
	"strings"
)

// dataType is the type of a Sparkplug value.
type dataType uint32

// The data types that need a conversion. Each is followed by its wider variants.
const (
	typeUnknown       dataType = 0
	typeInt8          dataType = 1
	typeUInt8         dataType = 5
	typeFloat         dataType = 9
	typeInt8Array     dataType = 22
	typeBooleanArray  dataType = 32
	typeStringArray   dataType = 33
	typeDateTimeArray dataType = 34

	typeInt64 = typeInt8 + 3
)

var dataTypeNames = strings.Fields(`Unknown Int8 Int16 Int32 Int64 UInt8 UInt16 UInt32 UInt64 Float Double Boolean String DateTime Text UUID
	DataSet Bytes File Template PropertySet PropertySetList Int8Array Int16Array Int32Array Int64Array UInt8Array UInt16Array UInt32Array
	UInt64Array FloatArray DoubleArray BooleanArray StringArray DateTimeArray`)

func (t dataType) name() Value {
	switch {
	case t == typeUnknown:
		return NullValue()
	case t < dataType(len(dataTypeNames)):
		return StringValue(dataTypeNames[t])
	}
	return StringValue(strconv.FormatUint(uint64(t), 10))
}

// size returns the bytes of a numeric type.
func (t dataType) size() int {
	if t >= typeFloat {
		return 4 << (t - typeFloat)
	}
	return 1 << ((t - typeInt8) % 4)
}

// metric holds the fields of a Metric message that spb_metrics uses.
type metric struct {
	name, alias, timestamp, properties, value wireValue
	dataType                                  dataType
	historical, null                          bool
}

func (a args) readMetric(data string, depth int) (m metric) {
	a.eachField(metricMessage, data, depth, func(number int, v wireValue) {
		switch number {
		case 1:
			m.name = v
		case 2:
			m.alias = v
		case 3:
			m.timestamp = v
		case 4:
			m.dataType = dataType(v.n)
		case 5:
			m.historical = v.n != 0
		case 6, 8: // is_transient and metadata
		case 7:
			m.null = v.n != 0
		case 9:
			m.properties = v
		default:
			m.value = v
		}
	})
	if m.name.s == "" { // some libraries send an empty name with an alias
		m.name = wireValue{}
	}
	return m
}

// metricsField is the number of the field "metrics", in a payload and in a template.
const metricsField = 2

// unpack returns a payload after decompression, with its timestamp and the number of its metrics.
func (a args) unpack(data string) (_ string, timestamp wireValue, metrics int) {
	for compressed := false; ; compressed = true {
		var uuid, body string
		timestamp, metrics = wireValue{}, 0
		a.eachField(payloadMessage, data, 0, func(number int, v wireValue) {
			switch number {
			case 1:
				timestamp = v
			case metricsField:
				metrics++
			case 4:
				uuid = v.s
			case 5:
				body = v.s
			}
		})
		if uuid != "SPBV1.0_COMPRESSED" {
			return data, timestamp, metrics
		}
		if compressed {
			a.failf("the payload is compressed twice")
		}
		newReader := readZlib
		a.eachMetric(payloadMessage, data, 0, func(m metric) {
			if m.name.s == "algorithm" && strings.EqualFold(m.value.s, "GZIP") {
				newReader = readGzip
			}
		})
		data = a.decompress(body, newReader)
	}
}

// eachMetric reads the metrics of a payload or a template.
func (a args) eachMetric(parent messageID, data string, depth int, visit func(metric)) {
	a.eachField(parent, data, depth, func(number int, v wireValue) {
		if number == metricsField {
			visit(a.readMetric(v.s, depth+1))
		}
	})
}

// Birth holds the names and data types that a Sparkplug birth certificate declares. It is immutable.
type Birth struct {
	byAlias map[uint64]*declaration
	byName  map[string]*declaration
	size    int
}

type declaration struct {
	name     string
	dataType dataType
	members  *Birth // of a template instance
}

// declarationSize is the approximate memory of a declaration and its map entries, without its name.
const declarationSize = 128

// ParseBirth reads the payload of an NBIRTH or DBIRTH. The result does not refer to it. If quick is set, the error may be [ErrSlow].
func ParseBirth(payload []byte, quick bool) (b *Birth, err error) {
	err = withBudget("the birth certificate", payload, quick, func(a args, payload string) error {
		payload, _, _ = a.unpack(payload)
		b = a.readBirth(payloadMessage, payload, 0)
		return nil
	})
	return b, err
}

func (a args) readBirth(parent messageID, data string, depth int) *Birth {
	b := &Birth{byAlias: map[uint64]*declaration{}, byName: map[string]*declaration{}, size: 4 * declarationSize}
	a.e.spend(b.size)
	a.eachMetric(parent, data, depth, func(m metric) {
		if !m.name.present() {
			return
		}
		a.e.spend(declarationSize)
		d := &declaration{name: strings.Clone(m.name.s), dataType: m.dataType}
		if m.value.present() && m.value.message == templateMessage {
			d.members = a.readBirth(templateMessage, m.value.s, depth+2)
			b.size += d.members.size
		}
		b.byName[d.name], b.size = d, b.size+declarationSize+len(d.name)
		if m.alias.present() {
			b.byAlias[m.alias.n] = d
		}
	})
	return b
}

// Size returns the approximate memory of b, in bytes.
func (b *Birth) Size() int { return b.size }

// find returns the declaration of a metric, or nil. b may be nil.
func (b *Birth) find(m *metric) *declaration {
	switch {
	case b == nil:
	case m.name.present():
		return b.byName[m.name.s]
	case m.alias.present():
		return b.byAlias[m.alias.n]
	}
	return nil
}

// sparkplug decodes one payload.
type sparkplug struct {
	args
	catalog  Catalog // nil if the input is none
	birth    *Birth
	lookedUp bool // birth is valid
	reported bool // a metric is unknown
}

func newSparkplug(a args) *sparkplug {
	s := &sparkplug{args: a}
	s.catalog, _ = a.e.in.(Catalog)
	return s
}

// findInBirth looks a metric up in the birth certificate of the input.
func (s *sparkplug) findInBirth(m *metric) *declaration {
	if !s.lookedUp && s.catalog != nil {
		var err error
		if s.birth, err = s.catalog.Birth(s.e.Quick); err == ErrSlow {
			s.e.mayBeSlow()
		}
		s.check(err)
	}
	s.lookedUp = true
	return s.birth.find(m)
}

func (s *sparkplug) reportUnknown() {
	switch {
	case s.reported:
	case s.e.Warn != nil:
		s.e.Warn("a Sparkplug metric has no name or data type, because no birth certificate for the topic declares it")
	case s.catalog != nil:
		s.catalog.ReportUnknownMetric()
	}
	s.reported = true
}

// decode implements spb_decode.
func (s *sparkplug) decode(data string) Value {
	payload := s.rawMessage(payloadMessage, data, 0)
	list, i := payload.Member("metrics").c, 0
	s.eachMetric(payloadMessage, data, 0, func(m metric) {
		if i++; m.name.present() {
			return
		}
		d := s.findInBirth(&m)
		if d == nil {
			s.reportUnknown()
			return
		}
		named := list.members[i-1].Value.c
		named.members = setMember(named.members, "name", StringValue(d.name))
		named.size, list.size, payload.c.size = named.size+len(d.name), list.size+len(d.name), payload.c.size+len(d.name)
	})
	return payload
}

// metricFields is the number of fields of an element of spb_metrics.
const metricFields = 7

// metrics implements spb_metrics. All elements share three allocations (BenchmarkSparkplugMetrics).
func (s *sparkplug) metrics(data string) Value {
	data, sent, n := s.unpack(data)
	s.afford(n, metricFields*valueCost)
	s.e.spend(n * metricFields * valueCost)
	list, objects, fields := make([]Member, 0, n), make([]container, n), make([]Member, n*metricFields)
	s.eachMetric(payloadMessage, data, 0, func(m metric) {
		value := s.resolve(&m, s.findInBirth, 1)
		if !m.timestamp.present() {
			m.timestamp = sent
		}
		properties := NullValue()
		if m.properties.present() {
			properties = s.propertySet(m.properties.s, 2)
		}
		o, own := &objects[len(list)], (*[metricFields]Member)(fields[len(list)*metricFields:])
		*own = [metricFields]Member{
			{"name", m.name.scalar()}, {"alias", m.alias.scalar()}, {"datatype", m.dataType.name()}, {"value", value},
			{"timestamp", m.timestamp.scalar()}, {"is_historical", BoolValue(m.historical)}, {"properties", properties},
		}
		o.kind, o.members, o.size = Object, own[:], sizeOf(own[:])
		list = append(list, Member{Value: Value{c: o}})
	})
	return newContainer(Array, list)
}

// resolve fills in the name and the data type of m from its declaration, and returns its value.
func (s *sparkplug) resolve(m *metric, find func(*metric) *declaration, depth int) Value {
	isTemplate := m.value.present() && m.value.message == templateMessage
	var members *Birth
	if !m.name.present() || m.dataType == typeUnknown || isTemplate {
		if d := find(m); d != nil {
			m.name, members = wireValue{wireField: &sparkplugMessages[metricMessage][0], s: d.name}, d.members
			if m.dataType == typeUnknown {
				m.dataType = d.dataType
			}
		}
		if !m.name.present() || m.dataType == typeUnknown {
			s.reportUnknown()
		}
	}
	switch {
	case m.null:
		return NullValue()
	case isTemplate:
		return s.template(m.value.s, members, depth+1)
	}
	return s.typed(m.value, m.dataType, depth)
}

// typed converts the value of a metric, a property, a parameter or an element of a data set.
func (s *sparkplug) typed(v wireValue, t dataType, depth int) Value {
	switch {
	case !v.present():
	case v.kind <= wireUint64 && t >= typeInt8 && t < typeUInt8:
		// Libraries disagree on whether the sign is extended to the width of the field.
		size := t.size()
		if v.kind == wireUint32 {
			size = min(size, 4)
		}
		return IntValue(extendSign(v.n, size))
	case v.kind == wireBytes && t >= typeInt8Array && t <= typeDateTimeArray:
		return s.array(v.s, t)
	case v.message == dataSetMessage:
		return s.dataSet(v.s, depth+1)
	case v.message == propertySetMessage:
		return s.propertySet(v.s, depth+1)
	case v.message == propertySetListMessage:
		var sets []Value
		s.eachField(v.message, v.s, depth+1, func(_ int, set wireValue) { sets = append(sets, s.propertySet(set.s, depth+2)) })
		return ArrayValue(sets...)
	}
	return v.scalar()
}

// array unpacks the bytes of an array type.
func (s *sparkplug) array(data string, t dataType) Value {
	littleEndian := func(b string) (n uint64) {
		for i := range len(b) {
			n |= uint64(b[i]) << (8 * i)
		}
		return n
	}
	build := func(n int, element func(i int) Value) Value {
		s.afford(n, valueCost)
		s.e.spend(n * valueCost)
		members := make([]Member, n)
		for i := range members {
			members[i].Value = element(i)
		}
		return newContainer(Array, members)
	}
	element := t - typeInt8Array + typeInt8
	switch t {
	case typeStringArray:
		if data != "" && data[len(data)-1] != 0 {
			data += "\x00"
		}
		return build(strings.Count(data, "\x00"), func(int) Value {
			var text string
			text, data, _ = strings.Cut(data, "\x00")
			return StringValue(text)
		})
	case typeBooleanArray:
		if len(data) < 4 || littleEndian(data[:4]) > 8*uint64(len(data)-4) {
			s.failf("a BooleanArray is shorter than its count")
		}
		return build(int(littleEndian(data[:4])), func(i int) Value { return BoolValue(readBits(data[4:], i, 1) == 1) })
	case typeDateTimeArray:
		element = typeInt64
	}
	size, field := element.size(), &valueFields[wireUint64]
	if element >= typeFloat {
		field = &valueFields[wireFloat+wireKind(element-typeFloat)]
	}
	if len(data)%size != 0 {
		s.failf("the %d bytes of a value of type %s are not a multiple of %d", len(data), t.name().s, size)
	}
	return build(len(data)/size, func(i int) Value {
		return s.typed(wireValue{wireField: field, n: littleEndian(data[i*size:][:size])}, element, 0)
	})
}

// propertySet returns an object with a field for each property.
func (s *sparkplug) propertySet(data string, depth int) Value {
	s.e.spend(2 * valueCost)
	var members []Member
	var values []Value
	s.eachField(propertySetMessage, data, depth, func(number int, v wireValue) {
		if number == 1 {
			members = append(members, Member{Key: v.s})
			return
		}
		var t, null, value wireValue
		s.readTagged(propertyMessage, v.s, depth+1, &t, &null, &value)
		if null.n != 0 {
			value = wireValue{}
		}
		values = append(values, s.typed(value, dataType(t.n), depth+1))
	})
	if len(members) != len(values) {
		s.failf("a property set has %d keys and %d values", len(members), len(values))
	}
	for i := range members {
		members[i].Value = values[i]
	}
	return ObjectValue(members...)
}

// readTagged stores the first fields of a message in into, and any later field in the last of into.
func (s *sparkplug) readTagged(m messageID, data string, depth int, into ...*wireValue) {
	s.eachField(m, data, depth, func(number int, v wireValue) { *into[min(number, len(into))-1] = v })
}

// dataSet returns an object with the fields columns, types and rows. A row is an array.
func (s *sparkplug) dataSet(data string, depth int) Value {
	s.e.spend(8 * valueCost)
	var columns, typeNames, rows []Value
	var types []dataType
	s.eachField(dataSetMessage, data, depth, func(number int, v wireValue) {
		if number == 2 {
			columns = append(columns, v.scalar())
		} else if number == 3 {
			types, typeNames = append(types, dataType(v.n)), append(typeNames, dataType(v.n).name())
		}
	})
	s.eachField(dataSetMessage, data, depth, func(_ int, row wireValue) {
		if row.message != rowMessage {
			return
		}
		s.e.spend(2 * valueCost)
		var elements []Value
		s.eachField(rowMessage, row.s, depth+1, func(_ int, element wireValue) {
			if len(elements) == len(types) {
				s.failf("a row of a data set has more than its %d columns", len(types))
			}
			var value wireValue
			s.readTagged(elementMessage, element.s, depth+2, &value)
			elements = append(elements, s.typed(value, types[len(elements)], depth+2))
		})
		rows = append(rows, ArrayValue(elements...))
	})
	return ObjectValue(Member{"columns", ArrayValue(columns...)}, Member{"types", ArrayValue(typeNames...)}, Member{"rows", ArrayValue(rows...)})
}

// template returns an object whose fields metrics and parameters have the values by their names. birth may be nil.
func (s *sparkplug) template(data string, birth *Birth, depth int) Value {
	s.e.spend(8 * valueCost)
	var fields, metrics, parameters []Member
	s.eachField(templateMessage, data, depth, func(number int, v wireValue) {
		switch {
		case number == metricsField:
			m := s.readMetric(v.s, depth+1)
			value := s.resolve(&m, birth.find, depth+1)
			if !m.name.present() {
				m.name.s = "alias " + m.alias.scalar().Text()
			}
			metrics = append(metrics, Member{m.name.s, value})
		case v.message == parameterMessage:
			var name, t, value wireValue
			s.readTagged(parameterMessage, v.s, depth+1, &name, &t, &value)
			parameters = append(parameters, Member{name.s, s.typed(value, dataType(t.n), depth+1)})
		default:
			fields = setMember(fields, v.name, v.scalar())
		}
	})
	return ObjectValue(append(fields, Member{"parameters", ObjectValue(parameters...)}, Member{"metrics", ObjectValue(metrics...)})...)
}
