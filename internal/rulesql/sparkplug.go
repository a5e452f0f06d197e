package rulesql

import (
	"cmp"
	"fmt"
	"slices"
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

	typeInt64  = typeInt8 + 3
	typeDouble = typeFloat + 1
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

// admits reports whether v can be a value of type t. It judges only numeric types.
func (t dataType) admits(v wireValue) bool {
	switch {
	case !v.present() || t == typeUnknown || t > typeDouble:
		return true
	case t >= typeFloat:
		return v.kind == wireFloat || v.kind == wireDouble
	case v.kind > wireUint64:
		return false
	}
	n, signed := v.n, int64(v.n)
	if v.kind == wireUint32 {
		n, signed = uint64(uint32(n)), int64(int32(n))
	}
	return n>>(8*t.size()) == 0 || (t < typeUInt8 && extendSign(n, t.size()) == signed)
}

// metric holds the fields of a Metric message that spb_metrics uses.
type metric struct {
	name, alias, timestamp, properties, value wireValue
	dataType                                  dataType
	historical, transient, null               bool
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
		case 6:
			m.transient = v.n != 0
		case 8: // metadata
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

// compressedUUID marks a payload whose body is another payload.
const compressedUUID = "SPBV1.0_COMPRESSED"

// unpack returns a payload after decompression, with its timestamp and the number of its metrics.
func (a args) unpack(data string) (_ string, timestamp wireValue, metrics int) {
	for compressed := false; ; compressed = true {
		var uuid, body string
		recognized := data == ""
		timestamp, metrics = wireValue{}, 0
		a.eachField(payloadMessage, data, 0, func(number int, v wireValue) {
			recognized = true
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
		if !recognized { // short texts can be valid Protobuf
			a.failf("the data is not a Sparkplug B payload")
		}
		if uuid != compressedUUID {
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

// sparkplug decodes one payload.
type sparkplug struct {
	args
	catalog  Catalog // nil if the input is none
	birth    *Birth
	lookedUp bool // birth is valid
	reported bool // a metric is unknown

	doubt   UnknownBirth // why birth is nil, if the catalog knows
	problem string       // the first reason why the current metric is incomplete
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
		if doubt, ok := err.(UnknownBirth); ok {
			s.doubt = doubt
		} else if err != nil {
			panic(evalError{err})
		}
	}
	s.lookedUp = true
	return s.birth.find(m)
}

func (s *sparkplug) reportUnknown() {
	s.report(cmp.Or(string(s.doubt), Undeclared))
}

// report records why the current metric is incomplete, and returns null. The other metrics are not affected.
func (s *sparkplug) report(reason string) Value {
	switch {
	case s.reported:
	case s.e.Warn != nil:
		s.e.Warn("a Sparkplug metric has no name or no value, because " + reason)
	case s.catalog != nil:
		s.catalog.ReportUnknownMetric(reason)
	}
	s.reported, s.problem = true, cmp.Or(s.problem, reason)
	return NullValue()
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

// metricFields is the number of fields of an element of spb_metrics. An element of spb_samples has one more.
const metricFields = 9

// metrics implements spb_metrics. All elements share three allocations (BenchmarkSparkplugMetrics).
func (s *sparkplug) metrics(data string) Value {
	data, sent, n := s.unpack(data)
	s.afford(n, metricFields*valueCost)
	s.e.spend(n * metricFields * valueCost)
	list, objects, fields := make([]Member, 0, n), make([]container, n), make([]Member, n*metricFields)
	s.eachMetric(payloadMessage, data, 0, func(m metric) {
		s.problem = ""
		if !m.timestamp.present() {
			m.timestamp = sent
		}
		o, own := &objects[len(list)], fields[len(list)*metricFields:][:metricFields:metricFields]
		s.describe(own, &m, s.declare(&m, s.findInBirth), 1)
		o.kind, o.members, o.size = Object, own, sizeOf(own)
		list = append(list, Member{Value: Value{c: o}})
	})
	return newContainer(Array, list)
}

// samples implements spb_samples.
func (s *sparkplug) samples(data string) Value {
	data, sent, _ := s.unpack(data)
	return newContainer(Array, s.appendSamples(nil, payloadMessage, data, metric{timestamp: sent}, nil, s.findInBirth))
}

// appendSamples appends the samples of a payload, or of the template instance parent. path has the names of the instances around them.
func (s *sparkplug) appendSamples(list []Member, of messageID, data string, parent metric, path []Member, find func(*metric) *declaration) []Member {
	depth := 2 * len(path)
	s.eachMetric(of, data, depth, func(m metric) {
		s.problem = ""
		members := s.declare(&m, find)
		if !m.timestamp.present() {
			m.timestamp = parent.timestamp
		}
		m.historical, m.transient = m.historical || parent.historical, m.transient || parent.transient
		own := append(slices.Clip(path), Member{Value: m.name.scalar()})
		s.e.spend((metricFields+1+len(own))*valueCost + sizeOf(own))
		switch {
		case of == payloadMessage:
		case parent.name.present() && m.name.present():
			m.name.s = parent.name.s + "/" + m.name.s
		default:
			m.name, m.alias = wireValue{}, cmp.Or(m.alias, parent.alias)
			s.reportUnknown()
		}
		if !m.isTemplate() || m.null {
			fields := make([]Member, metricFields, metricFields+1)
			s.describe(fields, &m, nil, depth+1)
			fields = append(fields, Member{"path", newContainer(Array, own)})
			list = append(list, Member{Value: newContainer(Object, fields)})
		} else if !s.isDefinition(m.value.s, depth+2) {
			list = s.appendSamples(list, templateMessage, m.value.s, m, own, members.find)
		}
	})
	return list
}

// isDefinition reports whether a template only defines a type, and so has no samples.
func (s *sparkplug) isDefinition(template string, depth int) (yes bool) {
	s.eachField(templateMessage, template, depth, func(_ int, v wireValue) {
		if v.name == "is_definition" {
			yes = v.n != 0
		}
	})
	return yes
}

// describe sets the fields of the element for m.
func (s *sparkplug) describe(fields []Member, m *metric, members *Birth, depth int) {
	value, properties, raw := s.valueOf(m, members, depth), NullValue(), NullValue()
	if m.properties.present() {
		properties = s.propertySet(m.properties.s, depth+1)
	}
	if s.problem != "" {
		s.e.spend(4 * valueCost)
		raw = ObjectValue(Member{"alias", m.alias.scalar()}, Member{"value", m.value.scalar()}, Member{"reason", StringValue(s.problem)})
	}
	*(*[metricFields]Member)(fields) = [metricFields]Member{
		{"name", m.name.scalar()}, {"alias", m.alias.scalar()}, {"datatype", m.dataType.name()}, {"value", value},
		{"timestamp", m.timestamp.scalar()}, {"is_historical", BoolValue(m.historical)}, {"is_transient", BoolValue(m.transient)},
		{"properties", properties}, {"raw", raw},
	}
}

func (m *metric) isTemplate() bool { return m.value.present() && m.value.message == templateMessage }

// declare fills in the name and the data type of m from its declaration. It returns the members that a template instance has declared.
func (s *sparkplug) declare(m *metric, find func(*metric) *declaration) (members *Birth) {
	if m.name.present() && m.dataType != typeUnknown && !m.isTemplate() {
		return nil
	}
	if d := find(m); d != nil {
		m.name, members = wireValue{wireField: &sparkplugMessages[metricMessage][0], s: d.name}, d.members
		if m.dataType == typeUnknown && !d.dataType.admits(m.value) && !m.null {
			s.report("the value contradicts the data type in the birth")
			m.null = true
		}
		m.dataType = cmp.Or(m.dataType, d.dataType)
	}
	if !m.name.present() || m.dataType == typeUnknown {
		s.reportUnknown()
	}
	return members
}

// valueOf returns the value of a metric that has been declared. Without a data type, an integer may be signed, and bytes may be an array.
func (s *sparkplug) valueOf(m *metric, members *Birth, depth int) Value {
	needsType := m.value.present() && (m.value.kind <= wireUint64 || m.value.kind == wireBytes)
	switch {
	case m.null, needsType && m.dataType == typeUnknown:
		return NullValue()
	case m.isTemplate():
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
			return s.report("a BooleanArray is shorter than its count")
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
		return s.report(fmt.Sprintf("the %d bytes of a value of type %s are not a multiple of %d", len(data), t.name().s, size))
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
		return s.report(fmt.Sprintf("a property set has %d keys and %d values", len(members), len(values)))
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
	overlong := false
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
				overlong = true
				return
			}
			var value wireValue
			s.readTagged(elementMessage, element.s, depth+2, &value)
			elements = append(elements, s.typed(value, types[len(elements)], depth+2))
		})
		rows = append(rows, ArrayValue(elements...))
	})
	if overlong {
		return s.report(fmt.Sprintf("a row of a data set has more than its %d columns", len(types)))
	}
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
			value := s.valueOf(&m, s.declare(&m, birth.find), depth+1)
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
	byName := ObjectValue(metrics...)
	if byName.Len() < len(metrics) {
		s.report("a template has several samples of one member, which only spb_samples returns")
	}
	return ObjectValue(append(fields, Member{"parameters", ObjectValue(parameters...)}, Member{"metrics", byName})...)
}
