"""A shell that is set up for the commands can start a broker."""

import re
from pathlib import Path

from cli.variables import COMMAND_LINE_VARIABLES
from metadata.cluster.settings import load_settings
from metadata.cluster.settings.loading import InvalidSettings

ROOT = Path(__file__).parents[2]


def test_no_documented_variable_is_refused_as_unknown():
    pages = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("cli/**/*.py")]
    pages += ROOT.glob("partitions/clients/tools/**/*.py")
    text = "".join(page.read_text() for page in pages)
    variables = set(re.findall(r"\bQUORATE_[A-Z0-9_]*[A-Z0-9]\b", text))
    assert {"QUORATE_SCHEMA_REGISTRY", "QUORATE_META_KEY", "QUORATE_BOOTSTRAP"} <= variables

    def is_unknown(variable):
        environment = {variable: "tcp://10.0.0.1:1"}
        try:
            load_settings(environment=environment, ignored_environment=COMMAND_LINE_VARIABLES)
        except InvalidSettings as error:
            return "is not a setting's variable" in str(error)
        return False

    assert is_unknown("QUORATE_LOG_DRIS")
    assert [variable for variable in sorted(variables) if is_unknown(variable)] == []
