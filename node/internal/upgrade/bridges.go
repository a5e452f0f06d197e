package upgrade

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// adviseOnBridgeQueues names the bridges of a mosquitto.conf that release 0.12.0 let queue everything. Their file asks for the drops, so
// they need no choice.
func adviseOnBridgeQueues(a Access) (all []string) {
	if a.Config.Mosquitto() == nil {
		return nil
	}
	for _, name := range a.Config.Instances("bridge.$name.address") {
		if len(a.Config.List("bridge."+name+".forwards")) == 0 { // it only receives, so it has no queue
			continue
		}
		var drops, remedies []string
		add := func(key, applies, drop, remedy string) {
			key = "bridge." + name + "." + key
			origin, _ := a.Config.Origin(key)
			if origin == config.OriginFile && (applies == "" || a.Config.Text(key) == applies) {
				drops, remedies = append(drops, drop), append(remedies, variableOf(key)+"="+remedy)
			}
		}
		add("drop_offline", "all", "all messages while it is disconnected", "off")
		add("drop_offline", "qos0", "QoS 0 messages, and those of topic lines with QoS 0, while it is disconnected", "off")
		add("queue.max_len", "", "the messages beyond max_queued_messages", "0")
		add("queue.max_total_size", "", "the messages beyond max_queued_bytes", "auto")
		if len(drops) > 0 {
			all = append(all, fmt.Sprintf("bridge %s now follows its mosquitto.conf, and drops %s. Its present queue is still sent. To queue as before, set %s",
				name, strings.Join(drops, ", and "), strings.Join(remedies, " and ")))
		}
		if origin, _ := a.Config.Origin("bridge." + name + ".forward_qos.1"); origin == config.OriginFile { // its topic lines differ in their QoS
			all = append(all, fmt.Sprintf("bridge %s now forwards each message, also from its present queue, with at most the QoS of its topic line. "+
				"A line without a QoS has QoS 0. To keep a higher one, state it in the line", name))
		}
	}
	return all
}
