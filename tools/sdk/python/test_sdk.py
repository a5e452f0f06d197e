"""Uses the installed package against the node that the environment names."""

import errno
import json
import os
import socket
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from threading import Barrier, Event
from unittest.mock import patch

from lacewing_sdk import APIError, Client, LacewingError, lacewing, v2, v3, v3_code

API = os.environ["LACEWING_API"]
USER = tuple(os.environ["LACEWING_USER"].split(":", 1))
APP = tuple(os.environ["LACEWING_APP"].split(":", 1))
CODE = os.environ.get("LACEWING_DIALECT") == "code"


class TestSDK(unittest.TestCase):
    def test_v2(self):
        client = v2.Client(API + "/", USER)
        node = client.list_nodes()["result"][0]["name"]
        self.assertEqual(client.list_node_clients(node, page_size=5)["result"]["page_size"], 5)
        self.assertEqual(client.mqtt_publish({"topic": "sdk/#", "payload": "hello"})["code"], 102)

    def test_v3(self):
        client = (v3_code if CODE else v3).Client(API, APP)
        self.assertEqual(client.list_connections(limit=7)["meta"]["limit"], 7)
        self.assertEqual(client.mqtt_publish({"topic": "sdk/python", "payload": "hello"}), {"code": 0})

        def banned():
            return [ban["who"] for ban in client.list_banned()["data" if CODE else "items"]]

        who = "sdk/ü ?#%"
        client.create_banned({"who": who, "as": "client_id", "reason": "sdk"})
        self.assertIn(who, banned())
        self.assertEqual(client.delete_banned(who, as_="client_id"), {"code": 0} if CODE else "ok")
        self.assertNotIn(who, banned())

    def test_lacewing(self):
        client = lacewing.Client(API, APP)
        self.assertTrue(client.list_nodes()["items"][0]["running"])
        self.assertRaises(ValueError, client.get_client, "")
        with self.assertRaises(APIError) as caught:
            client.get_client("sdk/nobody")
        self.assertEqual(caught.exception.status, 404)
        self.assertIn("message", caught.exception.body)

    def test_streams(self):
        client = lacewing.Client(API, APP)
        client.put_stream("sdk-python", {"filters": ["recorded/python/#"]})
        self.addCleanup(client.delete_stream, "sdk-python")
        client.publish_message({"topic": "recorded/python/1", "payload": '{"temp": 21.5}', "qos": 1})
        self.assertEqual(len(client.list_stream_messages("sdk-python", filter="recorded/+/#", wait=5)["items"]), 1)
        self.assertEqual(client.get_stream_series("sdk-python", field="temp")["points"][0]["avg"], 21.5)
        self.assertIn(b"recorded/python/1", client.export_stream("sdk-python", format="csv"))

    def test_groups(self):
        client = lacewing.Client(API, APP)
        rules = [{"permission": "allow", "action": "publish_no_retain", "topic": "sdk/cmd"}]
        client.change_access_groups({"items": [{"name": "sdk-seller", "rules": rules}, {"name": "sdk-buyer", "rules": []}]})
        client.change_access_groups({"items": [{"name": "sdk-seller", "remove_rules": rules}, {"name": "sdk-buyer", "add_rules": rules}]})
        self.assertEqual([group["rules"] for group in client.list_access_groups(q="sdk-")["items"]], [rules, []])
        client.change_access_groups({"items": [{"name": name, "delete": True} for name in ("sdk-seller", "sdk-buyer")]})

    def test_etag(self):
        client = lacewing.Client(API, APP)
        first = client.put_rule("sdk-python", {"sql": 'SELECT * FROM "etag/1"'}, if_none_match="*")
        self.addCleanup(client.delete_rule, "sdk-python")
        client.put_rule("sdk-python", {"sql": 'SELECT * FROM "etag/2"'}, if_match=first["etag"])
        self.assertRaisesRegex(APIError, "precondition_failed", client.delete_rule, "sdk-python", if_match=first["etag"])

    def test_token(self):
        url = os.environ["LACEWING_DASHBOARD"]
        login = lacewing.Client(url).log_in({"username": USER[0], "password": USER[1]})
        client = lacewing.Client(url, login["token"])
        self.assertIsNone(client.log_out())
        self.assertRaisesRegex(APIError, "HTTP 401", client.list_nodes)


class TestClient(unittest.TestCase):
    def want_error(self, call: Callable[[], object], code: str, status: int, prefix: str = "") -> None:
        with self.assertRaises(LacewingError) as caught:
            call()
        self.assertEqual((caught.exception.code, caught.exception.status), (code, status))
        self.assertRegex(caught.exception.message, "^" + (prefix or "."))

    def test_errors(self) -> None:
        client = Client(API + "/api/lacewing/v1/", ":".join(APP) + "\n")
        for url in ("localhost:8080", "http://localhost:80x", None):
            self.want_error(lambda: Client(url, APP), "invalid_argument", 0)
        Client("https://[::1]:8080/prefix", APP)
        self.want_error(lambda: client.get_tenant("\udcff"), "invalid_argument", 0)
        self.want_error(lambda: client.import_device_users("users.csv"), "invalid_argument", 0, "the file must be bytes")
        self.assertEqual(client.import_device_users(b"username,password\npump,secret\n", dry_run=True)["total"], 1)
        self.want_error(lambda: Client(API, "").publish("a", ""), "unauthorized", 401)
        self.want_error(lambda: client.publish("a/#", ""), "invalid_request", 400)
        self.want_error(lambda: client.publish("a", {"temp": 1}), "invalid_argument", 0)
        self.want_error(lambda: client.get_client("sdk/ü ?#%"), "not_found", 404)
        self.want_error(lambda: client.get_tenant(""), "invalid_argument", 0)
        self.want_error(lambda: client.v3.get_node(""), "invalid_argument", 0)
        self.want_error(lambda: client.v3.mqtt_publish({"topic": "a/#"}), "115", 200)
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            self.want_error(Client(f"http://127.0.0.1:{closed.getsockname()[1]}", APP, retries=0).list_nodes, "unreachable", 0)

    def test_stream(self) -> None:
        name = "client-python"
        client = Client(API, APP)
        stream = client.put_stream(name, {"filters": [name]}, if_none_match="*")
        for payload in (b"\0\xff", b"", "ü" * 40_000):
            client.publish(name, payload, qos=1)
        client.list_stream_messages(name, offset=3, wait=5)
        messages = client.iter_stream_messages(name, limit=2, since=datetime(2020, 1, 1))
        self.assertEqual([message["payload"] for message in messages], [b"\0\xff", b"", "ü".encode() * 40_000])
        self.assertEqual(b"".join(client.export_stream(name)).count(b"\n"), 3)
        self.want_error(lambda: client.delete_stream(name, if_match='"old"'), "precondition_failed", 412)
        client.delete_stream(name, if_match=stream["etag"])

    def test_parallel_publishes(self) -> None:
        name, count = "parallel-python", 1000
        client = Client(API, APP)
        client.put_stream(name, {"filters": [name]})
        self.addCleanup(client.delete_stream, name)
        properties = {"correlation_data": b"\0\xff", "user_properties": [{"key": "k", "value": "2"}, {"key": "k", "value": "1"}]}
        start = Barrier(count)

        def publish(number: int) -> None:
            start.wait()
            client.publish(name, str(number), qos=1, properties=properties)

        with ThreadPoolExecutor(count) as pool:
            list(pool.map(publish, range(count)))
        self.assertEqual(client.list_stream_messages(name, offset=count, wait=5)["items"][0]["properties"], properties)
        self.assertCountEqual([int(message["payload"]) for message in client.iter_stream_messages(name)], range(count))

    def test_request_and_follow(self) -> None:
        name = "follow-python"
        client = Client(API, APP)
        self.want_error(lambda: client.request(name, "", reply_topic="reply"), "no_subscribers", 409)
        client.put_stream(name, {"filters": [name]})
        self.addCleanup(client.delete_stream, name)
        client.publish(name, "old", qos=1)
        stop = Event()

        def play_device() -> None:
            for message in client.follow_stream(name, stop=stop):
                properties = message["properties"]
                client.publish(properties["response_topic"], message["payload"], properties={"correlation_data": properties["correlation_data"]})

        with ThreadPoolExecutor(1) as pool:
            device, reply = pool.submit(play_device), None
            while reply is None and not device.done():  # until the follower has found the end
                try:
                    reply = client.request(name, b"\0\xff", reply_topic="reply", timeout=1)
                except LacewingError as error:
                    self.assertEqual(error.code, "no_reply")
            stop.set()
            client.publish(name, "ends the poll")
            device.result()
        self.assertEqual(reply["payload"], b"\0\xff")

    def test_resume(self) -> None:
        name = "resume-python"
        client = Client(API, APP)

        def fill(*payloads: str) -> None:
            client.put_stream(name, {"filters": [name]})
            for payload in payloads:
                client.publish(name, payload, qos=1)

        def first(want: str, position: str | None = None, offset: int | None = None) -> str:
            """Check the gaps and the first message of a follower, and return its position."""
            got: list[str] = []
            message = next(client.follow_stream(name, position=position, offset=offset, on_gap=lambda gap: got.append(gap.reason)))
            self.assertEqual(" ".join([*got, message["payload"].decode()]), want)
            return message["position"]

        fill("a", "b")
        self.addCleanup(client.delete_stream, name)
        position = first("a", offset=0)
        first("b", position=position, offset=0)
        client.delete_stream(name)
        fill("c", "d", "e")
        first("replaced c", position=position)
        first("replaced c", offset=2**32)
        first("d", offset=2)
        self.want_error(lambda: first("", position="2"), "invalid_argument", 0)

    def test_early_response(self) -> None:
        self.want_error(lambda: Client(API, "wrong:key").import_device_users(b"x" * 12_000_000), "unauthorized", 401)

    def test_no_route(self) -> None:
        with patch("socket.create_connection", side_effect=OSError(errno.EHOSTUNREACH, "No route to host")):
            self.want_error(Client(API, APP, retries=0).list_nodes, "unreachable", 0)

    def test_warning(self) -> None:
        with self.assertLogs("lacewing_sdk") as logs:
            Client(API, APP).explain({"topic": "a", "receiver": "b", "color": "red"})
        self.assertIn("color", logs.output[0])

    def test_faults(self) -> None:
        for fault in json.loads(os.environ["SDK_FAULTS"]):
            client = Client(fault["url"], APP, timeout=0.1 if fault["code"] == "timeout" or fault["call"] == "request" else 60)
            trace: list[object] = []
            calls = {
                "read": client.list_nodes,
                "write": lambda: client.publish("a", ""),
                "iterate": lambda: list(client.iter_stream_messages("s")),
                "request": lambda: client.request("a", "", reply_topic="b"),
                "follow": lambda: [trace.append(m["offset"]) for m in client.follow_stream("s", offset=1, on_gap=lambda gap: trace.append(gap.reason))],
                "download": lambda: list(client.create_backup()),
            }
            with self.subTest(**fault):
                if fault["code"]:
                    self.want_error(calls[fault["call"]], fault["code"], fault["status"], fault["message"])
                else:
                    calls[fault["call"]]()
                self.assertEqual(" ".join(map(str, trace)), fault["trace"])


if __name__ == "__main__":
    unittest.main()
