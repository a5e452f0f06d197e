package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// idHeader carries the ID of a row in Kafka records and MQTT 5 messages.
const idHeader = "lacewing-id"

// kafka is a target. Its topic is not a template, because a missing topic is an outage, which a client could then cause.
type kafka struct {
	settings *settings
	topic    string
	key      template // nil for the client ID
	value    document
	headers  []header
	maxBytes int // of a batch of records, and so of one record
}

var kafkaTopic = lazyregexp.New(`^[A-Za-z0-9._-]{1,249}$`)

var kafkaCodecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

func compileKafka(s *settings) (target, error) {
	t := &kafka{
		settings: s, topic: strings.TrimSpace(s.raw["topic"]), key: parseTemplate(s.raw["key"]), value: parseDocument(s.raw["value"], ""),
		maxBytes: s.config.Size(prefix + "max_record_size"),
	}
	for _, text := range s.headers {
		h, err := parseHeader(text)
		if err != nil {
			return nil, err
		}
		t.headers = append(t.headers, h)
	}
	switch {
	case !kafkaTopic().MatchString(t.topic):
		return nil, errors.New("topic must be the name of a Kafka topic, without placeholders")
	case strings.Trim(s.url.Path, "/") != "" || s.url.RawQuery != "":
		return nil, errors.New("url must have the form kafka://HOST:PORT,HOST:PORT")
	}
	return t, nil
}

// check returns an unfit if a row cannot be the value of a record.
func (t *kafka) check(r *queuedRow) error {
	if err := t.value.check(r); err != nil || r.UndefinedAsText {
		return err
	}
	return t.value.checkWhole(r)
}

func (t *kafka) record(r *queuedRow) *kgo.Record {
	key := append([]byte{}, r.client...) // not nil, so that the key chooses the partition
	if len(t.key) > 0 {
		key = t.key.append(key[:0], r, nil)
	}
	record := &kgo.Record{
		Topic: t.topic, Key: key, Value: append([]byte{}, t.value.render(r)...), // a nil value would be a tombstone
		Timestamp: time.Unix(0, r.time), Headers: []kgo.RecordHeader{{Key: idHeader, Value: []byte(r.id)}},
	}
	for _, h := range t.headers {
		if p, sole := h.value.sole(); !sole || !isMissing(r.value(p)) {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: h.name, Value: h.value.append([]byte{}, r, nil)})
		}
	}
	return record
}

func (t *kafka) preview(r *queuedRow) (string, error) {
	if err := t.check(r); err != nil {
		return "", err
	}
	record, headers := t.record(r), ""
	for _, h := range record.Headers[1:] {
		headers += h.Key + ": " + config.Stars + "\n"
	}
	return fmt.Sprintf("topic %s, key %q\n%s\n%s", t.topic, record.Key, headers, record.Value), nil
}

func (t *kafka) probe(ctx context.Context, _ plugins.Env, _ []*queuedRow) error {
	w, err := t.open(ctx, false, &kafkaFailures{log: slog.New(slog.DiscardHandler)})
	if err == nil {
		w.close()
	}
	return err
}

func (t *kafka) start(k *Sink) (consumer, error) {
	failures := &kafkaFailures{log: k.env.Logger.With("sink", k.name)}
	return startBatcher(k, t.settings, func(ctx context.Context) (writer, error) { return t.open(ctx, true, failures) }), nil
}

// The limits of the time that one of several brokers gets to accept a connection or to answer. The upper one is the library's default.
const minBrokerTimeout, maxBrokerTimeout = 100 * time.Millisecond, 10 * time.Second

// open connects and checks the topic. For a running sink, a broker that creates topics on demand may do so. For a test,
// open also checks that it could write. The producer is idempotent and waits for all in-sync replicas, which are the
// defaults of the library.
func (t *kafka) open(ctx context.Context, running bool, failures *kafkaFailures) (writer, error) {
	failures.reset()
	s := t.settings
	// A server must explain an unknown version of this first request in an old format, which the mock cluster of librdkafka
	// gets wrong. The later versions add nothing that the sink needs.
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.ApiVersions.Int16(), 2)
	options := []kgo.Opt{
		kgo.MaxVersions(versions), kgo.WithHooks(failures), kgo.WithLogger(failures),
		kgo.SeedBrokers(strings.Split(s.url.Host, ",")...), kgo.ClientID("lacewing"), kgo.ProducerLinger(0),
		kgo.ManualFlushing(), kgo.DisableClientMetrics(), kgo.ProducerBatchMaxBytes(int32(t.maxBytes)),
		kgo.ProducerBatchCompression(kafkaCodecs[s.config.String(prefix+"compression")]),
	}
	// A silent broker may be asked twice, as a seed and as a member of the cluster, and must leave time for the others.
	if deadline, limited := ctx.Deadline(); limited && strings.Contains(s.url.Host, ",") {
		share := min(max(time.Until(deadline)/time.Duration(strings.Count(s.url.Host, ",")+2), minBrokerTimeout), maxBrokerTimeout)
		options = append(options, kgo.DialTimeout(share), kgo.RequestTimeoutOverhead(share))
	}
	if secure, err := s.tls(); err != nil {
		return nil, err
	} else if secure != nil {
		options = append(options, kgo.DialTLSConfig(secure))
	}
	switch login := (scram.Auth{User: s.username, Pass: s.password}); {
	case s.username == "":
	case s.config.String(prefix+"sasl") == "scram-sha-256":
		options = append(options, kgo.SASL(login.AsSha256Mechanism()))
	case s.config.String(prefix+"sasl") == "scram-sha-512":
		options = append(options, kgo.SASL(login.AsSha512Mechanism()))
	default:
		options = append(options, kgo.SASL(plain.Auth{User: s.username, Pass: s.password}.AsMechanism()))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, err
	}
	request, topic := kmsg.NewPtrMetadataRequest(), kmsg.NewMetadataRequestTopic()
	topic.Topic = &t.topic
	request.Topics, request.AllowAutoTopicCreation, request.IncludeTopicAuthorizedOperations = append(request.Topics, topic), running, !running
	if err = client.Ping(ctx); err == nil { // fails quickly, whereas a request is retried
		var response *kmsg.MetadataResponse
		if response, err = request.RequestWith(ctx, client); err == nil && len(response.Topics) > 0 {
			err = t.checkTopic(response.Topics[0], running)
			if err == nil && !running {
				err = t.checkWritable(ctx, client, response)
			}
		} else if err != nil {
			err = cmp.Or(failures.latest(), err)
		}
	}
	if err != nil {
		client.Close()
		return nil, err
	}
	return &kafkaWriter{kafka: t, client: client, failures: failures}, nil
}

func (t *kafka) checkTopic(topic kmsg.MetadataResponseTopic, running bool) error {
	if topic.ErrorCode != 0 {
		return fmt.Errorf("topic %s: %w", t.topic, kerr.ErrorForCode(topic.ErrorCode))
	}
	// A broker that does not report the permissions sends a negative number.
	if allowed := topic.AuthorizedOperations; !running && allowed > 0 && allowed&(1<<kmsg.ACLOperationWrite) == 0 {
		return fmt.Errorf("topic %s: the user may not write to it", t.topic)
	}
	return nil
}

type kafkaWriter struct {
	*kafka
	client   *kgo.Client
	failures *kafkaFailures
	warm     bool // the client knows the topic's partitions
}

func (w *kafkaWriter) close() { w.client.Close() }

func (w *kafkaWriter) ping(ctx context.Context) error { return w.client.Ping(ctx) }

// explainDelay implements explainer.
func (w *kafkaWriter) explainDelay() error {
	cause := cmp.Or(w.failures.latest(), errors.New("no answer from the server"))
	return fmt.Errorf("the brokers did not accept the records within %v: %w", w.settings.timeout, cause)
}

// Upper bounds of the bytes that Kafka's format adds to a batch, to a record and to a header.
const kafkaBatchOverhead, kafkaRecordOverhead, kafkaHeaderOverhead = 128, 40, 10

// write sends the rows in groups that are no larger than one batch of records. Each partition then gets a single batch,
// which its broker accepts or rejects as a whole, so no record can overtake a failed one.
func (w *kafkaWriter) write(ctx context.Context, rows []*queuedRow) error {
	var group []*queuedRow
	var records []*kgo.Record
	total := kafkaBatchOverhead
	for _, r := range rows {
		if r.fault = w.check(r); r.fault != nil {
			continue
		}
		record := w.record(r)
		size := kafkaRecordOverhead + len(record.Key) + len(record.Value)
		for _, h := range record.Headers {
			size += kafkaHeaderOverhead + len(h.Key) + len(h.Value)
		}
		if len(record.Key)+len(record.Value) > w.maxBytes {
			r.fault = unfitf("the record has %d bytes, which exceeds max_record_size", size)
			continue
		}
		// A client that is still loading the partitions would split a group.
		if len(group) > 0 && (total+size > w.maxBytes || !w.warm) {
			if err := w.flush(ctx, group, records); err != nil {
				return err
			}
			group, records, total = nil, nil, kafkaBatchOverhead
		}
		group, records, total = append(group, r), append(records, record), total+size
	}
	if len(group) == 0 {
		return nil
	}
	return w.flush(ctx, group, records)
}

// flush waits for the outcome of every record that was sent, however long that takes. The library repeats a request with its
// sequence numbers, by which the broker recognizes duplicates; a new producer could not.
func (w *kafkaWriter) flush(ctx context.Context, rows []*queuedRow, records []*kgo.Record) error {
	// When this context ends, the library fails only the records that cannot have been stored. Its own timeout is not
	// used, because it counts from the record's timestamp.
	sending, cancel := context.WithTimeout(ctx, max(w.settings.timeout, time.Second))
	defer cancel()
	w.failures.reset()
	type result struct {
		row *queuedRow
		err error
	}
	results := make(chan result, len(rows))
	for i, r := range rows {
		w.client.Produce(sending, records[i], func(_ *kgo.Record, err error) {
			results <- result{r, err}
			if err != nil {
				cancel()
			}
		})
	}
	if err := w.client.Flush(ctx); err != nil {
		return err
	}
	var failed error
	for range rows {
		x := <-results
		x.row.written, failed = x.err == nil, cmp.Or(failed, x.err)
	}
	switch {
	case failed == nil:
		w.warm = true
		return nil
	case errors.Is(failed, context.DeadlineExceeded):
		return outage{w.explainDelay()}
	case errors.Is(failed, kerr.MessageTooLarge), errors.Is(failed, kerr.InvalidRecord), errors.Is(failed, kerr.InvalidTimestamp):
		return rejection{invalid{failed}}
	case slices.ContainsFunc(recordErrors, func(e error) bool { return errors.Is(failed, e) }):
		return rejection{failed}
	}
	return outage{failed}
}

// recordErrors are the other errors of a produce request that can depend on its records. Trying later records after any other
// error would only risk their order.
var recordErrors = []error{
	kerr.RecordListTooLarge, kerr.CorruptMessage, kerr.UnsupportedForMessageFormat, kerr.PolicyViolation, kerr.UnknownServerError,
}
