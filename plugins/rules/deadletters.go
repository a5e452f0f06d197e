package rules

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// A rule with the option DeadLetters stores the inputs on which its statement or a republish action fails. A retry moves them to the
// rule's queue, from which only that rule runs on them again. A stored input is a message whose payload is the stored row of all
// fields, and whose properties are those of the original. Its topic says what is left to do. The queue also holds the inputs that a rule
// with jq has deferred, and the messages of sources.

const (
	inputTopic    = "$SYS/input" // under $SYS, stored inputs do not count as sent messages in the metrics
	deferredTopic = "$SYS/deferred"
	partialTopic  = "$SYS/republish/" // followed by a partialRetry

	maxRestored     = 10_000 // the deferred inputs from before a restart that later messages wait for
	rerunBatch      = 256
	rerunBatchBytes = 4 << 20
)

// A partialRetry names the republish actions that have failed on an input, whose other actions have run. A step is one action for one
// row, and the steps are numbered in the order of the rows.
type partialRetry struct {
	steps  int   // the rows times the actions
	failed []int // ascending
}

// maxFailedSteps keeps a partialRetry within the length of a topic. Beyond it, a retry repeats all republish actions.
const maxFailedSteps = 4096

// includes reports whether a retry carries out a step. If a changed rule has another number of steps, the recorded ones mean nothing,
// so all its republish actions run. p may be nil.
func (p *partialRetry) includes(step, steps int) bool {
	if p == nil || p.steps != steps {
		return true
	}
	_, hasFailed := slices.BinarySearch(p.failed, step)
	return hasFailed
}

// topic returns the topic of the stored input, such as $SYS/republish/6/1/4.
func (p *partialRetry) topic() string {
	if len(p.failed) > maxFailedSteps {
		return partialTopic + "0"
	}
	text := strconv.AppendInt([]byte(partialTopic), int64(p.steps), 10)
	for _, step := range p.failed {
		text = strconv.AppendInt(append(text, '/'), int64(step), 10)
	}
	return string(text)
}

// parsePartialRetry undoes topic. It returns nil for the topic of any other stored input.
func parsePartialRetry(topic string) *partialRetry {
	text, isPartial := strings.CutPrefix(topic, partialTopic)
	if !isPartial {
		return nil
	}
	var numbers []int
	for level := range strings.SplitSeq(text, "/") {
		n, _ := strconv.Atoi(level) // topic has written it
		numbers = append(numbers, n)
	}
	return &partialRetry{numbers[0], numbers[1:]}
}

// queueOf returns the queue of the named rule. mu is held.
func (e *Engine) queueOf(name string) *outbox.Queue {
	if e.queues[name] == nil {
		q := outbox.OpenLocal(e.env, plugins.QueueName(plugins.KindRule, name), "the rule has failed on some inputs")
		e.queuesMu.Lock()
		e.queues[name] = q
		e.queuesMu.Unlock()
		var restored []engine.Message
		e.queues[name].Scan(func(x engine.OutboxEntry, _ bool) bool {
			if x.Topic == deferredTopic {
				restored = append(restored, *x.Clone())
			}
			return len(restored) < maxRestored
		})
		for i := range restored {
			e.deferred.add(e.queues[name], &restored[i])
		}
	}
	return e.queues[name]
}

// findQueue returns the queue of the named rule, or nil. It does not wait for a change of the rules.
func (e *Engine) findQueue(name string) *outbox.Queue {
	e.queuesMu.Lock()
	defer e.queuesMu.Unlock()
	return e.queues[name]
}

// stored returns the input in the form in which it is queued.
func (in *input) stored(r *rule) engine.Message {
	in.rule = r.Name
	var fields []rulesql.Member
	for _, name := range in.Fields(r.statement.Dialect) {
		fields = append(fields, field(name, in.Field(name, r.statement.Dialect)))
	}
	if slices.Contains(r.statement.Reads, SequenceField) {
		fields = append(fields, field(SequenceField, number(in.sequenceNumber())))
	}
	if in.mustRecordOrigin(r) {
		fields = append(fields, field(originField, in.origin()))
	}
	m := engine.Message{Topic: inputTopic, QoS: 2, Payload: rulesql.Row{Value: object(fields...)}.AppendStored(nil)}
	if in.m != nil {
		m.Properties, m.Retain = in.m.Properties, in.m.Retain
	}
	return m
}

// restore undoes stored. It fails if the rule does not run on such an input.
func (in *input) restore(r *rule, stored *engine.Message) error {
	if r == nil || r.Disabled || r.broken != nil {
		return errors.New("the rule does not exist, is disabled or cannot run on this node")
	}
	row, err := rulesql.ParseStored(stored.Payload)
	if err != nil {
		return err
	}
	event, topic := row.Member("event").Str(), row.Member("topic").Str()
	source, isSource := SourceOf(event)
	if in.fromSource = isSource && slices.Contains(r.sources, source); in.fromSource {
		event = rulesql.MessagePublish.Name(5)
	}
	i := slices.IndexFunc(r.statement.Events, func(e rulesql.Event) bool { return e.Name(3) == event || e.Name(4) == event || e.Name(5) == event })
	if i < 0 || !in.fromSource && !r.statement.Matches(r.statement.Events[i], topic) {
		return errors.New("the FROM clause no longer matches the input")
	}
	in.event, in.at, in.conn = r.statement.Events[i], time.UnixMilli(row.Member("timestamp").Int()), noConnection
	in.recorded, in.sequence, in.knownOrigin = true, row.Member(SequenceField).Int(), row.Member(originField)
	in.client.ClientID = row.Member("clientid").Str() + row.Member("client_id").Str()
	for name, v := range row.Members() {
		in.extra = append(in.extra, field(name, v))
	}
	if row.Has("payload") {
		in.m = &engine.Message{
			Topic: topic, Payload: []byte(row.Member("payload").Str()), Properties: stored.Properties, Retain: stored.Retain,
			QoS: packet.QoS(row.Member("qos").Int()), From: in.client.ClientID, At: in.at,
			Username: row.Member("username").Str(), HasUsername: row.Member("username").Kind() == rulesql.String, Dup: row.Member("flags").Member("dup").Bool(),
		}
		if row.Has("from_clientid") {
			in.m.From = row.Member("from_clientid").Str()
		}
		if r.readsOrigin && !in.hasOrigin() {
			return errors.New("the rule reads the field origin, which was not stored with the input; leave that field out for the time of the retry")
		}
	}
	return nil
}

// serveQueues runs the rules on their queued inputs, and maintains the alarms of their dead letters.
func (e *Engine) serveQueues(ctx context.Context) {
	scheduler := e.env.Engine.Scheduler()
	next := scheduler.Next(time.Second)
	for busy := false; ctx.Err() == nil; {
		if !busy {
			select {
			case <-ctx.Done():
				return
			case <-e.deferred.wake:
			case <-next:
			}
		}
		changed := scheduler.Changed() // the engine reports each new outbox
		e.mu.Lock()
		for _, o := range e.env.Engine.Outboxes() { // restored, adopted, or left by a rule that is gone
			if name, ours := strings.CutPrefix(o.Name(), plugins.QueueName(plugins.KindRule, "")); ours {
				e.queueOf(name)
			}
		}
		queues := maps.Clone(e.queues)
		e.mu.Unlock()
		busy = false
		for name, q := range queues {
			q.Look(time.Now())
			busy = q.Info().Len > 0 && e.rerun(ctx, name, q) || busy
			e.deferred.resetIfEmpty(q)
		}
		next = scheduler.NextAt(periodic.SteadyIf(len(queues) > 0, periodic.Unused), time.Second, changed)
	}
}

// rerun runs the named rule on the first inputs of its queue. It returns false if it has to wait for room.
func (e *Engine) rerun(ctx context.Context, name string, q *outbox.Queue) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // gives the other rules their turn
	defer cancel()
	entries, err := q.Read(ctx, rerunBatch, rerunBatchBytes)
	for i := 0; i < len(entries) && err == nil && ctx.Err() == nil; i++ {
		r := e.current.Load().rules[name]
		if r != nil && r.fullSink("") != "" {
			return false
		}
		x := executions.Get().(*execution)
		x.e, x.rerun = e, true
		if kind := entries[i].Topic; kind != deferredTopic && kind != sourceTopic {
			x.queue, x.retry = q, parsePartialRetry(kind)
		}
		e.env.Engine.Derive(func(d *engine.Derivation) {
			if why := x.restore(r, &entries[i].Message); why != nil {
				err = q.PutDeadLetter(d, entries[i].Message, why.Error())
			} else {
				err = x.run(d, []*rule{r})
			}
		})
		x.release()
		if err == nil {
			q.Delete(entries[i].Seq)
			e.deferred.remove(q, &entries[i].Message)
		}
	}
	return err == nil
}
