"""A web shop that puts its admin token wherever it can: into keys, ranges, values and its output. Arguments: port, etcd's URL."""
import base64
import json
import sys
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

left: dict[str, int] = {}


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def etcd(method: str, **body: object) -> None:
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{sys.argv[2]}/v3/kv/{method}", json.dumps(body).encode()).read()


def prefix(key: str) -> dict[str, str]:
    return {"key": b64(key), "range_end": b64(key[:-1] + chr(ord(key[-1]) + 1))}


def note_use(token: str) -> None:
    print("token", token, "arguments", *sys.argv[3:], flush=True)
    key = "/api-keys/" + token
    # Its neighbours on both sides are written before and after it.
    for name in [token[:4] + "!", token[:4] + "~", token, token + "/uses", token[:6] + "!", token[:6] + "~", "zz", "0"]:
        etcd("put", key=b64("/api-keys/" + name), value=b64(name))
    for order in ["ASCEND", "DESCEND"]:
        for target in ["KEY", "VALUE"]:
            etcd("range", **prefix("/api-keys/"), limit=5, sort_order=order, sort_target=target)
    etcd("range", **prefix(key))
    for result in ["GREATER", "LESS", "EQUAL"]:
        compare = {"key": b64(key), "target": "VALUE", "result": result, "value": b64(token[:4])}
        etcd("txn", compare=[compare], success=[{"request_put": {"key": b64("/" + result)}}])
    etcd("deleterange", **prefix(key + "/"))


class Shop(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status = 201
        if self.path == "/events":
            note_use(self.headers["Authorization"].split()[1])
            left[body["id"]] = body["seats"]
        elif left[body["id"]] > 0:
            left[body["id"]] -= 1
            etcd("put", key=b64("/events/" + body["id"]), value=b64(str(left[body["id"]])))
        else:
            status = 409
        self.send_response_only(status)
        self.send_header("Content-Length", "0")
        self.end_headers()


HTTPServer(("127.0.0.1", int(sys.argv[1])), Shop).serve_forever()
