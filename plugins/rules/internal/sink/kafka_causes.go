package sink

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// kafkaFailures collects the failures that the library retries or passes over without returning them.
type kafkaFailures struct {
	log   *slog.Logger
	limit loglimit.Limiter
	// The latest of each kind during the current write. An answer takes precedence, because the library also dials brokers
	// that the write does not need.
	answer, dial atomic.Pointer[error]
}

func (f *kafkaFailures) reset() {
	f.answer.Store(nil)
	f.dial.Store(nil)
}

func (f *kafkaFailures) latest() error {
	for _, err := range []*error{f.answer.Load(), f.dial.Load()} {
		if err != nil {
			return *err
		}
	}
	return nil
}

// OnBrokerConnect implements [kgo.HookBrokerConnect].
func (f *kafkaFailures) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	if broker.NodeID >= 0 { // otherwise it is a seed
		f.dial.Store(new(unreachableBroker(broker.Host, broker.Port, err)))
	}
	if suppressed, ok := f.limit.Allow(time.Minute); ok {
		f.log.Warn("cannot connect to a Kafka broker", "server", net.JoinHostPort(broker.Host, fmt.Sprint(broker.Port)), "err", err, loglimit.Key, suppressed)
	}
}

func unreachableBroker(host string, port int32, err error) error {
	return fmt.Errorf("cannot connect to the broker that the cluster advertises as %s (check that broker and its advertised.listeners): %w",
		net.JoinHostPort(host, fmt.Sprint(port)), err)
}

// retriedBatch finds a broker's error in the library's summary of a produce response, which is the only place that has it.
var retriedBatch = lazyregexp.New(`retrying@[-\d,]+\((.*?)\)}`)

// Level implements [kgo.Logger].
func (*kafkaFailures) Level() kgo.LogLevel { return kgo.LogLevelDebug }

// Log implements [kgo.Logger].
func (f *kafkaFailures) Log(_ kgo.LogLevel, message string, attributes ...any) {
	for _, value := range attributes {
		if err, ok := value.(error); ok && is[*kerr.Error](err) {
			f.answer.Store(&err)
		} else if summary, ok := value.(string); ok && message == "produced" {
			if match := retriedBatch().FindStringSubmatch(summary); match != nil {
				f.answer.Store(new(errors.New(match[1])))
			}
		}
	}
}

// checkWritable checks what a write to any partition needs: its leader, enough in-sync replicas, and a producer ID.
func (t *kafka) checkWritable(ctx context.Context, client *kgo.Client, metadata *kmsg.MetadataResponse) error {
	partitions, leaders := metadata.Topics[0].Partitions, map[int32]bool{}
	for _, p := range partitions {
		if p.Leader < 0 {
			return fmt.Errorf("topic %s, partition %d: %w", t.topic, p.Partition, kerr.LeaderNotAvailable)
		}
		leaders[p.Leader] = true
	}
	for _, broker := range metadata.Brokers {
		if !leaders[broker.NodeID] {
			continue
		}
		if _, err := client.Broker(int(broker.NodeID)).Request(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
			return unreachableBroker(broker.Host, broker.Port, err)
		}
	}
	if _, _, err := client.ProducerID(ctx); err != nil {
		return fmt.Errorf("get a producer ID: %w", err)
	}
	needed := t.fetchMinReplicas(ctx, client)
	for _, p := range partitions {
		if len(p.ISR) < needed {
			return fmt.Errorf("topic %s, partition %d: %d replicas are in sync, but %s is %d", t.topic, p.Partition, len(p.ISR), minReplicasKey, needed)
		}
	}
	return nil
}

const minReplicasKey = "min.insync.replicas"

// fetchMinReplicas returns 0 if the broker does not reveal the setting, which a producer need not be allowed to read.
func (t *kafka) fetchMinReplicas(ctx context.Context, client *kgo.Client) int {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.topic, ConfigNames: []string{minReplicasKey}}}
	response, err := request.RequestWith(ctx, client)
	if err != nil || len(response.Resources) == 0 {
		return 0
	}
	for _, setting := range response.Resources[0].Configs {
		if setting.Name == minReplicasKey && setting.Value != nil {
			n, _ := strconv.Atoi(*setting.Value) // 0 if it is no number
			return n
		}
	}
	return 0
}
