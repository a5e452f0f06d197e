apiVersion: v2
name: lacewing
description: A cluster of Lacewing MQTT brokers
type: application
version: 0.14.0
appVersion: 0.14.0
kubeVersion: ">=1.27.0-0"
