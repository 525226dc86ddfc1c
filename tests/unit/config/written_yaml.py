"""YAML as people write it. Spring Boot finds the broker `local` in each file; tests/differential asks it."""

PLAIN = "spring:\n  kafka:\n    bootstrap-servers: local\n"
FILES = {
    "tab before comment": PLAIN.replace("local", "local\t# the laptop"),
    "tabs at line end": PLAIN.replace("local", "local \t\t"),
    "tab at file end": PLAIN.replace("local\n", "local\t"),
    "tab before crlf": PLAIN.replace("local", "local\t").replace("\n", "\r\n"),
    "tab within value": PLAIN + "banner: orders\tand payments\n",
    "tab before colon": PLAIN.replace(":", "\t:"),
    "tab in list": PLAIN.replace(" local", "\n      - local\t# the laptop"),
    "tab in brackets": PLAIN.replace("local", "[local\t]"),
    "tab in folded value": PLAIN + "banner: orders\t\n  and payments\n",
    "space before colon": PLAIN.replace(":", " :"),
    "indented": "# From a web page.\n\n" + "".join(f"    {line}\n" for line in PLAIN.splitlines()),
    "indented document": "server:\n  port: 1\n---\n" + "".join(f"  {line}\n" for line in PLAIN.splitlines()),
    "json": '{\n  "spring": {\n    "kafka": {"bootstrap-servers":"local"}\n  }\n}\n',
    "json on one line": '{"spring":{"kafka":{"bootstrap-servers":["local"]}}}',
    "anchor defined again": "a: &host prod\nb: &host local\n" + PLAIN.replace("local", "*host"),
    "anchor with umlaut": "a: &büro+labor local\n" + PLAIN.replace("local", "*büro+labor"),
    "unindented quoted lines": PLAIN + "jaas: 'a.PlainLoginModule required\nusername=a\npassword=b;'\n",
    "escaped emoji": PLAIN + 'banner: "\\ud83d\\ude80"\n',
    "directive and end": f"%YAML 1.1\n---\n{PLAIN}...\n",
    "empty documents": f"---\n# Nothing yet.\n---\n{PLAIN}---\n",
    "block values": PLAIN.replace("local", ">-\n      local") + "script: |\n  a\tb\n\n  \tc\n",
    "merge": "base: &base\n  bootstrap-servers: local\nspring:\n  kafka:\n    <<: *base\n",
    "tags": PLAIN.replace("local", "!!str local") + "pin: !!str 0123\n",
    "unquoted signs": PLAIN + "url: jdbc:h2:mem:a;B=1?c=d#e\nsign: =\nday: 2026-01-02\nnone: ~\nlist: []\nmap: {}\n",
}
