import mqtt from 'mqtt';

const [name = '', password = '', version = '5'] = process.argv.slice(2);
const device = mqtt.connect(process.env['MQTT_URL'] ?? 'mqtt://127.0.0.1:1883', {
  clientId: name,
  username: name,
  password,
  protocolVersion: version === '5' ? 5 : 4,
  // A persistent session queues commands while the charger reconnects.
  clean: false,
  properties: { sessionExpiryInterval: 3600 },
  reconnectOnConnackError: true,
});
device.on('error', (error) => console.error(error.message));

device.on('connect', async () => {
  await device.subscribeAsync(`cp/${name}/cmd`, { qos: 1 });
  await device.publishAsync(`cp/${name}/up/status`, 'available', { qos: 1, retain: true });
  console.log(`${name} is ready`);
});

device.on('message', (_topic, payload, { properties }) => {
  const { id, action } = JSON.parse(payload.toString());
  const reply = JSON.stringify({ id, result: `${action} accepted` });
  if (properties?.responseTopic && properties.correlationData) {
    // MQTT 5: the command says where to reply, and the reply returns its correlation data.
    device.publish(properties.responseTopic, reply, { qos: 1, properties: { correlationData: properties.correlationData } });
  } else {
    // MQTT 3: the topic is fixed, and the ID in the payload identifies the command.
    device.publish(`cp/${name}/up/reply`, reply, { qos: 1 });
  }
});

setInterval(() => device.publish(`cp/${name}/up/reading`, JSON.stringify({ amps: 16 }), { qos: 1 }), 1000);
