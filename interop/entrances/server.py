"""Calls methods of Pusher's library for Python: prints a list of their results.

Usage: python server.py SETTINGS CALLS. Both are JSON; a call is a list of the method and its arguments.
"""

import json
import sys

from pusher import Pusher

pusher = Pusher(**json.loads(sys.argv[1]), ssl=False)
print(json.dumps([getattr(pusher, method)(*arguments) for method, *arguments in json.loads(sys.argv[2])]))
