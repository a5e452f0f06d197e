package rules

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// The names of actions and resources in EMQ X 3.2 and EMQX 4.
const (
	emqRepublish = "republish"
	emqInspect   = "inspect"
	emqNothing   = "do_nothing"
	emqWebServer = "data_to_webserver"
	emqResource  = "$resource"

	// EMQWebHook is the type of resource that corresponds to a sink of type http.
	EMQWebHook = "web_hook"
)

const headerPrefix = "headers."

// textOf formats a decoded JSON value for a template. It returns "" for nil.
func textOf(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	}
	text, _ := json.Marshal(v) // it was decoded from JSON
	return string(text)
}

// ActionFromEMQ converts an action of EMQ X 3.2 or EMQX 4. params is decoded JSON.
func ActionFromEMQ(name string, params map[string]any) (Action, error) {
	switch name {
	case emqInspect:
		return Action{Type: ActionLog}, nil
	case emqNothing:
		return Action{Type: ActionNone}, nil
	case emqRepublish:
		a := Action{
			Type: ActionRepublish, Topic: textOf(params["target_topic"]), QoS: cmp.Or(textOf(params["target_qos"]), "0"),
			Retain: cmp.Or(textOf(params["target_retain"]), AsReceived), Payload: textOf(params["payload_tmpl"]),
		}
		if a.QoS == "-1" {
			a.QoS = ""
		}
		if params["payload_tmpl"] == nil {
			a.Payload = "${payload}"
		}
		return a, nil
	case emqWebServer:
		for key, value := range params {
			if key != emqResource && key != "body" && key != "payload_tmpl" && textOf(value) != "" && textOf(value) != "{}" {
				return Action{}, fmt.Errorf("%s: the parameter %.40q is not supported: set it in the sink", name, key)
			}
		}
		if id := textOf(params[emqResource]); id != "" {
			return Action{Type: ActionSink, Sink: id, Body: cmp.Or(textOf(params["body"]), textOf(params["payload_tmpl"]))}, nil
		}
		return Action{}, errors.New(name + " needs the parameter " + emqResource)
	}
	return Action{}, fmt.Errorf("unknown action %.40q", name)
}

// ActionFromEMQX5 converts a built-in action of EMQX 5. args is decoded JSON.
func ActionFromEMQX5(function string, args map[string]any) (Action, error) {
	textOr := func(name, unset string) string {
		if args[name] == nil {
			return unset
		}
		return textOf(args[name])
	}
	switch function {
	case "console":
		return Action{Type: ActionLog}, nil
	case emqRepublish:
		a := Action{
			Type: ActionRepublish, Topic: textOf(args["topic"]), QoS: cmp.Or(textOf(args["qos"]), "${qos}"), Retain: cmp.Or(textOf(args["retain"]), "${retain}"),
			Payload: textOr("payload", "${payload}"), UserProperties: textOr("user_properties", "${user_properties}"), DirectDispatch: textOf(args["direct_dispatch"]) == "true",
		}
		properties, _ := args["mqtt_properties"].(map[string]any)
		for name, value := range properties {
			if a.Properties == nil {
				a.Properties = map[string]string{}
			}
			a.Properties[name] = textOf(value)
		}
		return a, nil
	}
	return Action{}, errors.New("functions in Erlang are not supported")
}

// ToEMQ is the reverse of [ActionFromEMQ]. sinkType is the type of the action's sink, if it has one.
func (a Action) ToEMQ(sinkType string) (name string, params map[string]any) {
	params = map[string]any{}
	switch a.Type {
	case ActionLog:
		return emqInspect, params
	case ActionRepublish:
		params["target_topic"], params["payload_tmpl"], params["target_qos"] = a.Topic, a.Payload, a.QoS
		if qos, err := strconv.Atoi(cmp.Or(a.QoS, "-1")); err == nil {
			params["target_qos"] = qos
		}
		return emqRepublish, params
	case ActionSink:
		params[emqResource] = a.Sink
		if sinkType != "http" {
			return "data_to_" + cmp.Or(sinkType, "sink"), params
		}
		if a.Body != "" {
			params["body"] = a.Body
		}
		return emqWebServer, params
	}
	return emqNothing, params
}

// SinkFromEMQ converts a resource of EMQ X 3.2 or EMQX 4. config is decoded JSON.
func SinkFromEMQ(id, resourceType string, config map[string]any) (Sink, error) {
	if resourceType != EMQWebHook {
		return Sink{}, fmt.Errorf("unknown type of resource %.40q", resourceType)
	}
	settings := map[string]string{"type": "http", "url": textOf(config["url"])}
	if method := textOf(config["method"]); method != "" {
		settings["method"] = strings.ToLower(method)
	}
	headers, isObject := config["headers"].(map[string]any)
	if text := textOf(config["headers"]); !isObject && text != "" && text != "[]" {
		return Sink{}, errors.New("headers must be an object")
	}
	for name, value := range headers {
		settings[headerPrefix+name] = textOf(value)
	}
	return Sink{Name: id, Settings: settings}, nil
}

// ToEMQ is the reverse of [SinkFromEMQ], with the secrets masked. ok is false if EMQ X 3.2 has no such resource.
func (s Sink) ToEMQ() (config map[string]any, ok bool) {
	settings, headers := s.Redacted().Settings, map[string]any{}
	for key, value := range settings {
		if name, isHeader := strings.CutPrefix(key, headerPrefix); isHeader {
			headers[name] = value
		}
	}
	return map[string]any{"url": settings["url"], "method": strings.ToUpper(cmp.Or(settings["method"], "post")), "headers": headers}, settings["type"] == "http"
}
